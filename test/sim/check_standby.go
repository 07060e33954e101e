package sim

import (
	"errors"

	"github.com/kiloraft/kiloraft/internal/codec"
	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/role"
	"github.com/kiloraft/kiloraft/storage"
)

// A standby is checked against the model of its source. So what it replays adds nothing to the model.

func (ck *Checker) isStandbyRefusal(err error) bool {
	return ck.onWriteIf != nil && errors.Is(err, shard.ErrStandby)
}

func (ck *Checker) applyStandby(c *shard.Command, res *raftgroup.Result) {
	if c.Kind != role.KindWriteIf || !res.Found {
		return
	}
	for r := codec.NewReader(c.Value); r.Len() > 0; {
		ck.onWriteIf(r.Bytes(), r.Bytes())
	}
}

// checkReplayed compares a shard that has had a role with the model, at each revision at which it can be read. Its
// versions differ: it lacks markers, and a difference has tombstones of its own.
func (ck *Checker) checkReplayed(node string, v *storage.View, s *storage.ReplicaState) {
	m := ck.writes.model
	for _, key := range m.keysIn(s.Descriptor.Span) {
		held, err := heldVersions(v, key)
		ck.check(err)
		stored := model{versions: map[string][]version{key: held}}
		for _, x := range append(held, m.versions[key]...) {
			at := max(x.ownRevision(), s.GCThreshold)
			if got, want := stored.get(key, at), m.get(key, at); at <= s.LastFinalRevision() && got != want {
				ck.Fail("%s contradicts the logs: at revision %d key %q has %v, not %v", node, at, key, got, want)
			}
		}
	}
}
