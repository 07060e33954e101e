package raftgroup

import (
	"testing"

	"github.com/kiloraft/kiloraft/shard"
)

// A replica that has stopped because of corruption neither campaigns nor answers, and the
// leader's notice of its removal may be lost. So it must inquire too, or its data would stay
// until the node is started again.
func TestStoppedReplicaInquires(t *testing.T) {
	c, from, old := newDemotedCluster(t, 48)
	c.mustAgree(5)
	from.machine(5).corrupt = true
	c.put(5, "k=w")
	c.until("it has stopped", func() bool { return from.group(5).Status().Err != nil })
	lost := 0
	c.filter = func(_, to shard.NodeID, e *envelope) bool {
		if to == from.id && e.shard == 5 && e.nextAllowed != 0 && lost == 0 {
			lost++
			return false
		}
		return true
	}
	c.changeUntilApplied(5, shard.Change{Kind: shard.RemoveLearner, Replica: old})
	c.until("its node is free", func() bool { return from.free(5) })
	if lost != 1 {
		t.Errorf("%d notices were lost", lost)
	}
	c.mustAgree(5)
}
