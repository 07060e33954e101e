package shardevent

import (
	"bytes"
	"errors"
	"testing"

	"github.com/kiloraft/kiloraft/shard"
)

func TestJointChangeIsOneMove(t *testing.T) {
	with := func(first, second shard.Role) *shard.Descriptor {
		return &shard.Descriptor{Replicas: []shard.Replica{{Node: 1, Role: first}, {Node: 4, Role: second}}}
	}
	joint := with(shard.Outgoing, shard.Incoming)
	all := OfVoters(with(shard.Voter, shard.Learner), joint)
	all = append(all, OfVoters(joint, with(shard.Learner, shard.Voter))...)
	if len(all) != 1 || all[0].Kind != Move || all[0].Source != 1 || all[0].Target != 4 {
		t.Error(all)
	}
}

func FuzzDecode(f *testing.F) {
	long := OfBoundary(Split, 2, &shard.Descriptor{ID: 3, Span: shard.Span{Start: make([]byte, 1000)}})
	if len(long.Start) != KeyBytesMax {
		f.Errorf("the event has %d bytes of its key", len(long.Start))
	}
	f.Add(Append(Append(nil, &long), &Event{Unix: 1e9, Kind: Move, Shard: 3, End: []byte{3}, Source: 1, Target: 4}))
	f.Add([]byte{200})
	f.Fuzz(func(t *testing.T, b []byte) {
		events, err := Decode(b)
		if err != nil {
			if !errors.Is(err, shard.ErrMalformed) {
				t.Fatal(err)
			}
			return
		}
		var encoded []byte
		for i := range events {
			encoded = Append(encoded, &events[i])
		}
		if len(encoded) == len(b) && !bytes.Equal(encoded, b) {
			t.Fatalf("%x is encoded as %x", b, encoded)
		}
	})
}
