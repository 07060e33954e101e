package doctor

import (
	"fmt"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/shard"
)

// stuckMerge is a merge that a shard had in both samples. A merge takes milliseconds, and is aborted within two seconds.
type stuckMerge struct {
	left, right uint64
	frozen      bool // right still is
}

// checkMerges finds merges that do not end. Only the leader of the left shard ends one.
func checkMerges(s *clusterState) (found []Finding) {
	leaders := map[uint64]uint64{}
	for _, sh := range s.now.GetShardInfos() {
		leaders[shardID(sh)] = sh.GetLeaderNode()
	}
	for _, m := range s.stuckMerges() {
		f := Finding{Severity: Warning, About: shardNames([]uint64{m.left, m.right}),
			What:  fmt.Sprintf("their merge is stuck: shard %d is available, but cannot be split or moved", m.left),
			Doing: fmt.Sprintf("the leader of shard %d completes or aborts the merge as soon as both shards have a leader", m.left),
			Todo: fmt.Sprintf("if this persists, check the log of node %d, which leads shard %d",
				leaders[m.left], m.left)}
		if m.frozen {
			f.Severity, f.What = Critical, fmt.Sprintf("their merge is stuck: shard %d is frozen, so its keys cannot be read or written", m.right)
		}
		for _, id := range []uint64{m.right, m.left} {
			if leaders[id] == 0 {
				f.Todo = fmt.Sprintf("restore quorum for shard %d: %s", id, s.startNodesText())
			}
		}
		found = append(found, f)
	}
	return found
}

func (s *clusterState) stuckMerges() (stuck []*stuckMerge) {
	before := map[shard.MergeID]bool{}
	for _, sh := range s.before.GetShardInfos() {
		before[mergeID(sh.GetDescriptor_().GetMerge())] = true
	}
	byID := map[shard.MergeID]*stuckMerge{}
	for _, sh := range s.now.GetShardInfos() {
		m := sh.GetDescriptor_().GetMerge()
		id := mergeID(m)
		if m == nil || !before[id] {
			continue
		}
		if byID[id] == nil {
			byID[id] = &stuckMerge{left: m.GetLeft(), right: m.GetRight()}
			stuck = append(stuck, byID[id])
		}
		if shard.MergePhase(m.GetPhase()) == shard.MergeFrozen {
			byID[id].frozen = true
		}
	}
	return stuck
}

// mergeID returns the zero value for nil.
func mergeID(m *pb.Merge) shard.MergeID {
	return shard.MergeID{Left: shard.ID(m.GetLeft()), ConfVersion: m.GetLeftConfVersion()}
}
