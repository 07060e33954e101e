package catalog

import (
	"testing"

	"github.com/kiloraft/kiloraft/meta/pins"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/goldentest"
)

func TestFormatOfPins(t *testing.T) {
	s := goldentest.NewSamples(t, "v15_pins", *update)
	set, _ := pins.NewSet(&pins.Pin{Prefix: "a/", Nodes: []shard.NodeID{4, 5, 300}, Leader: 5},
		&pins.Pin{Prefix: "eu/", Locality: "region=eu"})
	s.Bytes("key", pinsKey())
	for _, sample := range []struct {
		name string
		set  *pins.Set
	}{{"two pins", set}, {"none", nil}} {
		if got, err := decodePins(s.Bytes(sample.name, encodePins(sample.set))); err != nil || !got.Equal(sample.set) {
			t.Errorf("%s: decoded %v, %v", sample.name, got.All(), err)
		}
	}
	s.Check()
}

func TestFormatOfPinsWithLeaderLocalityAndTolerance(t *testing.T) {
	s := goldentest.NewSamples(t, "v16_pins", *update)
	set, _ := pins.NewSet(&pins.Pin{Prefix: "a/", Nodes: []shard.NodeID{4, 5, 300}, Leader: 5},
		&pins.Pin{Prefix: "eu/", Locality: "region=eu", AcceptLowerTolerance: true},
		&pins.Pin{Prefix: "us/", Locality: "region=us", LeaderLocality: "zone=a"})
	if got, err := decodePins(s.Bytes("three pins", encodePins(set))); err != nil || !got.Equal(set) {
		t.Errorf("decoded %v, %v", got.All(), err)
	}
	s.Check()
}

func FuzzDecodePins(f *testing.F) {
	set, _ := pins.NewSet(&pins.Pin{Prefix: "a/", Nodes: []shard.NodeID{4, 5, 300}, Leader: 5},
		&pins.Pin{Prefix: "a/\xff", Locality: "region=eu"})
	f.Add(encodePins(set))
	f.Add([]byte{pinsFormat, 0xff, 0xff, 0xff, 0xff, 0x0f})
	f.Fuzz(func(t *testing.T, value []byte) {
		set, err := decodePins(value)
		if again, againErr := decodePins(encodePins(set)); err == nil && (againErr != nil || !again.Equal(set)) {
			t.Fatalf("%v becomes %v, %v", set.All(), again.All(), againErr)
		}
	})
}
