package e2e

import (
	"fmt"
	"syscall"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// TestInitialShardsSurviveCrashes asks for more shards than a cluster begins with, and kills all nodes
// while the shards are split. The cluster gets all of them, once, with three replicas each.
func TestInitialShardsSurviveCrashes(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	const shards = 1000
	c := newCluster(t)
	for range 3 {
		c.addNode("--insecure").start()
	}
	o := run(t, "", "init", "--endpoints", c.Nodes[0].Address, "--shards", fmt.Sprint(shards), "--timeout", "2s")
	if o.Code == 0 {
		t.Log("all shards were there before a node was killed")
	}
	for range 3 {
		c.signalAll(syscall.SIGKILL)
		c.startAll()
		time.Sleep(1500 * time.Millisecond)
	}
	c.putKeys(5)
	c.waitHealthy()
	all := c.shardList()
	if len(all) != 1+shards {
		t.Errorf("%d shards", len(all))
	}
	for _, s := range all {
		if len(s.Replicas) != 3 {
			t.Errorf("%+v", s)
		}
	}
	c.mustHaveKeys(5)
}
