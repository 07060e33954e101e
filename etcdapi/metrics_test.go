package etcdapi

import (
	"testing"

	"github.com/kiloraft/kiloraft/shard"
)

func TestLeaderChangesCountEachTermWithALeaderOnce(t *testing.T) {
	var l leaderChanges
	for _, step := range []struct {
		leader     shard.NodeID
		term, want uint64
	}{{0, 1, 0}, {1, 2, 1}, {1, 2, 1}, {0, 3, 1}, {2, 3, 2}, {1, 2, 2}, {2, 3, 2}, {2, 5, 3}} {
		l.see(step.leader, step.term)
		if got := l.changes.Load(); got != step.want {
			t.Fatalf("after %+v: %d", step, got)
		}
	}
}
