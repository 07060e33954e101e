package replica

import (
	"slices"
	"testing"

	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/shard"
)

func TestReplicaReportsEachLeaderThatCanServe(t *testing.T) {
	var reported []shard.NodeID
	_, _, g := newTestShard(t, func(c *Config) {
		c.LeaderChanged = func(_ shard.ID, l raftgroup.Leadership) { reported = append(reported, l.Node) }
	})
	g.machine.LeaderChanged(raftgroup.Leadership{Term: term + 1})
	g.machine.LeaderChanged(raftgroup.Leadership{Term: term + 1, Leader: 2, Node: 2})
	g.machine.LeaderChanged(raftgroup.Leadership{Term: term + 2, Leader: 1, Node: 1}) // elected, but not ready yet
	if want := []shard.NodeID{1, 2}; !slices.Equal(reported, want) {
		t.Errorf("the leaders %v were reported, want %v", reported, want)
	}
}
