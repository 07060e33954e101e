package describe

import (
	"fmt"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/shard/quarantine"
)

// Difference says what is wrong with the data of a shard's replica, and what to do. Both are empty if nothing is.
func Difference(sh *pb.ShardInfo, r *pb.ReplicaInfo) (what, todo string) {
	id, level := sh.GetDescriptor_().GetId(), quarantine.Level(r.GetQuarantine())
	digests := fmt.Sprintf("run `kiloraft debug check %d` to see all digests; ", id)
	switch {
	case level == quarantine.Outvoted && r.GetCannotSetAside():
		return fmt.Sprintf("the replica on node %d differs from the majority and is quarantined; "+
				"it will not be rebuilt "+
				"while that store's set-aside directory holds %d copies", r.Node, quarantine.CopiesMax),
			"test that machine's memory and disk; compare the copies with `kiloraft debug restore --dry-run …`, and delete one"
	case level == quarantine.Outvoted:
		return fmt.Sprintf("the replica on node %d differs from the majority: it probably has corrupt data, "+
				"and is quarantined", r.Node),
			digests + "the replica is rebuilt automatically unless placement is paused; " +
				"test that machine's memory and disk"
	case level.Undecided():
		return fmt.Sprintf("the replica on node %d differs from another: one of them has corrupt data, and no majority of "+
				"digests shows which, so nothing is erased (alarm CORRUPT)", r.Node),
			digests + "start the shard's nodes that are down, or see \"Replicas that differ\" in docs/operating/recovering.md"
	}
	for _, other := range sh.GetReplicas() {
		if other.GetQuarantine() != 0 {
			return "", "" // r may differ from a leader that is the damaged one
		}
	}
	if !r.GetCheck().GetDiffers() {
		return "", ""
	}
	return fmt.Sprintf("the replica on node %d differs from the leader's on node %d: one of them has corrupt data",
			r.Node, sh.LeaderNode),
		digests + "if this persists, replace the store of the node whose digest differs from the others " +
			"(see \"Replicas that differ\" in docs/operating/recovering.md)"
}
