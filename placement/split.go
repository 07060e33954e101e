package placement

import (
	"bytes"

	"github.com/kiloraft/kiloraft/shard"
)

// Reasons of splits. The shard's leader suggests those by size and by load.
const (
	SplitBySize = "size"
	SplitByLoad = "load"
	// SplitBySpace is the reason of splits that make a shard fit on its disks (split_by_space.go).
	SplitBySpace = "size on disk"
	// SplitByPin is the reason of splits at the ends of a pinned prefix.
	SplitByPin = "pin"
	// SplitInitially is the reason of splits towards the number of shards that a new cluster was asked for.
	SplitInitially = "initial"
)

// split decides to split the shard at the ends of pinned prefixes, or where its leader suggests it. The child
// gets replicas on the same nodes. A shard that still has a learner waits: the learner would have to catch up
// twice. It does not wait if a replica is stuck without the split.
func (p *Plan) split(s *Shard) (Step, bool) {
	d := &s.Descriptor
	key, reason := p.suggestedSplit(s)
	keys := p.pinBoundaries(s)
	if len(keys) > 0 {
		key, reason = keys[0], SplitByPin
	}
	if len(key) == 0 || d.ID == shard.MetaID || p.paused || d.Merge.Phase != shard.NoMerge ||
		(voterCount(d) != len(d.Replicas) && !p.isStuck(s)) || !d.Span.Contains(key) || bytes.Equal(key, d.Span.Start) {
		return Step{}, false
	}
	if reason == SplitByPin {
		return s.splitStep(keys[:min(len(keys), shard.SplitKeysMax)], reason), true
	}
	st := s.splitStep([][]byte{key}, reason)
	if reason == SplitByLoad {
		var whyNot string
		if st.ChildRelocation, whyNot = p.loadSplit(s); whyNot != "" {
			return Step{}, false
		}
	}
	return st, true
}

func (s *Shard) splitStep(keys [][]byte, reason string) Step {
	st := s.step(Split)
	st.SplitKeys, st.SplitReason = keys, reason
	for _, r := range s.Descriptor.Replicas {
		st.members = append(st.members, r.Node)
	}
	return st
}
