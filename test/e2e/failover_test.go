package e2e

import (
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// TestKilledLeaderIsReplacedAtOnce sets the longest election timeout, so that only the refused connections can explain
// the failover. Survivors suspect nobody if they have just been late themselves, which happens on a busy machine. So
// the test requires one fast failover in three kills.
func TestKilledLeaderIsReplacedAtOnce(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	c := startCluster(t, 3, 1, "--election-timeout", "50s")
	if timeout := c.Nodes[0].metric("kiloraft_election_timeout_seconds"); timeout != 50 {
		t.Errorf("the node reports an election timeout of %v s", timeout)
	}
	for range 3 {
		time.Sleep(2 * time.Second) // nodes that have just started have not been punctual yet
		var leader *process
		c.waitFor(time.Minute, "the meta shard has a leader", func() bool {
			leader = c.leaderProcess(c.shardList()[0])
			return leader != nil
		})
		survivor := c.Nodes[slices.IndexFunc(c.Nodes, func(p *process) bool { return p != leader })]
		leader.signal(syscall.SIGKILL)
		_, err := survivor.Process().AwaitLog(10*time.Second, "a node is unreachable; electing new leaders")
		if err == nil {
			c.mustRun(nil, "kv", "put", "k", "v", "--timeout", "30s")
			return
		}
		t.Logf("%s has kept waiting for %s: %v", survivor.name, leader.name, err)
		leader.start()
		c.waitHealthy()
	}
	t.Error("no killed leader was replaced before the election timeout")
}
