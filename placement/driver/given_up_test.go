package driver

import (
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

// TestShardsThatARecoveryHasGivenUp recovers shard 2 from a replica that lacked a split, while the
// split's child still has its replicas. These are removed, and the child's record if it has one. If the
// directory knows the split, and has refused the recovered shard, the child stays.
func TestShardsThatARecoveryHasGivenUp(t *testing.T) {
	for _, c := range []struct {
		name                            string
		splitKnown, childKnown, removed bool
		leader                          shard.NodeID
	}{
		{name: "the directory does not know the child", removed: true, leader: 2},
		{name: "the child has no leader", removed: true},
		{name: "the child was faster than the recovered shard", childKnown: true, removed: true, leader: 2},
		{name: "the directory knows the split", splitKnown: true, childKnown: true, leader: 2},
	} {
		t.Run(c.name, func(t *testing.T) {
			w, _ := startCluster(t, 3, 2, (*cluster).upReplicated)
			s := w.shards[1]
			split := shard.Split{Shard: s.d.ID, Epoch: s.d.Epoch, Key: shard.UserKey([]byte("0")), Child: 4}
			parent, child, err := split.Apply(&s.d)
			if err != nil {
				t.Fatal(err)
			}
			s.d = s.d.Clone()
			s.d.Epoch.ConfVersion += 2 * shard.RecoveryJump
			w.record(s.d)
			if c.splitKnown {
				w.record(parent)
			}
			if c.childKnown {
				w.record(child)
			}
			w.shards = append(w.shards, &fakeShard{d: child, leader: c.leader, term: 9, match: map[shard.ReplicaID]uint64{}})
			w.env.Advance(5 * time.Second)
			if left := len(w.shards[3].d.Replicas); (left == 0) != c.removed {
				t.Errorf("the child has %d replicas", left)
			}
			if known := w.hasRecord(child); known != (c.childKnown && !c.removed) {
				t.Errorf("the child has a record: %v", known)
			}
			if len(w.shards[1].d.Replicas) != 3 || len(w.shards[2].d.Replicas) != 3 {
				t.Error("another shard has lost replicas")
			}
		})
	}
}
