package repository

import (
	"testing"

	"github.com/kiloraft/kiloraft/backup/repository/internal/envelope"
	"github.com/kiloraft/kiloraft/meta/pins"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/goldentest"
)

func samplePins() Pins {
	return Pins{must(pins.NewSet(&pins.Pin{Prefix: "a/", Nodes: []shard.NodeID{4, 5, 6}, Leader: 6}))}
}

func TestPinsBeginAndEnd(t *testing.T) {
	w := newWorld(t, nil)
	w.writeState(sampleLimits())
	w.writeState(Pins{})
	w.fullBackup("a=1")
	if names := w.names("state/pins"); len(names) > 0 {
		t.Errorf("earlier releases would refuse a chain that never had pins: %v", names)
	}
	w.writeState(samplePins())
	w.step("a=2")
	pinned := w.revision
	w.step("a=3")
	w.writeState(Pins{})
	w.flush()
	for goal, want := range map[shard.Revision]Pins{pinned: samplePins(), 0: {}} {
		if got := must(w.restore(Goal{Revision: goal})).Pins; !got.Equal(want.Set) {
			t.Errorf("revision %d has the pins %v", goal, got.All())
		}
	}
	w.wantSound()
}

func TestFormatOfPins(t *testing.T) {
	s := goldentest.NewSamples(t, "v15_backup_pins", *update)
	section, buffer, err := samplePins().encode()
	payload := s.Bytes(section, must(buffer, err)[envelope.HeaderBytes:])
	if got, err := fromPayload("", payload, decodePins); !got.Equal(samplePins().Set) || err != nil {
		t.Errorf("decoded %v, %v", got.All(), err)
	}
	s.Check()
}
