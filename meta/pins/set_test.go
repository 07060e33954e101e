package pins

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/kiloraft/kiloraft/internal/codec"
	"github.com/kiloraft/kiloraft/shard"
)

var three = []shard.NodeID{1, 2, 3}

func TestTheLongestPrefixWins(t *testing.T) {
	text := rapid.SliceOfN(rapid.SampledFrom([]byte{0, 'a', 'b', 0xff}), 1, 3)
	rapid.Check(t, func(t *rapid.T) {
		var set *Set
		for _, prefix := range rapid.SliceOfN(text, 0, 8).Draw(t, "prefixes") {
			set, _ = set.With(&Pin{Prefix: string(prefix), Nodes: three})
		}
		key, want := text.Draw(t, "key"), None
		for i, p := range set.All() {
			if bytes.HasPrefix(key, []byte(p.Prefix)) && (want == None || len(p.Prefix) > len(set.all[want].Prefix)) {
				want = i
			}
		}
		full := shard.UserKey(key)
		if got, _ := set.Locate(shard.Span{Start: full, End: shard.UserSpan().End}); got != want {
			t.Fatalf("Locate finds pin %d, want %d", got, want)
		}
		got := None
		set.Parts(shard.UserSpan(), func(index int, part shard.Span) {
			if _, inside := set.Locate(part); len(inside) > 0 {
				t.Fatalf("%v has the boundaries %q", part, inside)
			}
			if part.Contains(full) {
				got = index
			}
		})
		if index, inside := set.Locate(shard.SystemSpan()); got != want || index != None || len(inside) > 0 {
			t.Fatalf("Parts finds pin %d, want %d; the meta shard has pin %d and %q", got, want, index, inside)
		}
	})
}

func TestMalformedPinsAreRefused(t *testing.T) {
	for says, p := range map[string]*Pin{
		"has 0 bytes":      {Nodes: three},
		"has 257 bytes":    {Prefix: strings.Repeat("a", PrefixBytesMax+1), Nodes: three},
		"either nodes or":  {Prefix: "a", Nodes: three, Locality: "zone=a"},
		"needs either":     {Prefix: "a"},
		"KEY=VALUE":        {Prefix: "a", Locality: "eu"},
		"node 2 twice":     {Prefix: "a", Nodes: []shard.NodeID{1, 2, 2}},
		"node 0":           {Prefix: "a", Nodes: []shard.NodeID{0, 1, 2}},
		"not among":        {Prefix: "a", Nodes: three, Leader: 4},
		"not both":         {Prefix: "a", Nodes: three, Leader: 1, LeaderLocality: "zone=a"},
		"have no spaces":   {Prefix: "a", Nodes: three, LeaderLocality: "region=eu, zone=a"},
		"the maximum is 6": {Prefix: "a", Nodes: make([]shard.NodeID, NodesMax+1)},
	} {
		if _, err := NewSet(p); !strings.Contains(fmt.Sprint(err), says) {
			t.Errorf("%v; want %q", err, says)
		}
	}
}

func TestAFullSetStillChangesItsPins(t *testing.T) {
	var all []*Pin
	for i := range CountMax {
		all = append(all, &Pin{Prefix: fmt.Sprint(i), Nodes: three})
	}
	set, err := NewSet(all...)
	if _, changeErr := set.With(&Pin{Prefix: "7", Locality: "zone=a"}); err != nil || changeErr != nil {
		t.Fatal(err, changeErr)
	}
	if _, err := set.With(&Pin{Prefix: "new", Nodes: three}); !strings.Contains(fmt.Sprint(err), "at most 256 pins") {
		t.Error(err)
	}
}

func FuzzReadSet(f *testing.F) {
	set, _ := NewSet(&Pin{Prefix: "a", Nodes: three, Leader: 2}, &Pin{Prefix: "\xff", Locality: "zone=a"})
	f.Add(AppendSet(nil, set))
	set, _ = set.With(&Pin{Prefix: "b", Locality: "region=eu", LeaderLocality: "zone=a", AcceptLowerTolerance: true})
	f.Add(AppendSet(nil, set))
	f.Fuzz(func(t *testing.T, b []byte) {
		r := codec.NewReader(b)
		if set := ReadSet(&r); r.Done() == nil {
			if again := codec.NewReader(AppendSet(nil, set)); !ReadSet(&again).Equal(set) {
				t.Errorf("%x changes when it is encoded again", b)
			}
		}
	})
}
