package driver

import (
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/placement/successor"
	"github.com/kiloraft/kiloraft/shard"
)

// The syncs of all nodes are slow. A cluster is replicated, drained and changed all the same, and is balanced afterwards.
func TestSlowSyncsPostponeOnlyOptionalTransfers(t *testing.T) {
	for name, later := range map[string]time.Duration{"fast again": 0, "always slow": successor.PostponeMax} {
		t.Run(name, func(t *testing.T) {
			w := newCluster(t, 4, 40)
			w.slowSyncs = time.Second
			w.newDriver().Start(1)
			w.until(10*time.Second, "up-replicated", func() bool { return w.checkVoters(3) == nil })
			w.env.Advance(time.Minute)
			if w.transfers != 0 {
				t.Fatalf("%d transfers; leaders %v", w.transfers, w.leaders())
			}

			w.move(2, 1, w.nodeWithout(2))
			w.until(10*time.Second, "the leader's replica moved", func() bool {
				return w.operation(2).State == catalog.OperationDone
			})
			w.setNodeState(1, shard.Draining)
			w.until(10*time.Second, "drained", func() bool { return w.leaders()[0] == 0 })
			w.setNodeState(1, shard.Serving)
			w.env.Advance(time.Minute)
			if w.leaders()[0] != 0 {
				t.Fatalf("leaders %v", w.leaders())
			}

			w.slowSyncs = later
			w.until(10*time.Second, "balanced", w.upReplicated)
		})
	}
}
