package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/test/internal/localcluster"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// userShard returns the only user shard of a cluster that was started with one.
func (c *cluster) userShard() localcluster.Shard {
	c.t.Helper()
	all := c.shardList()
	if len(all) != 2 {
		c.t.Fatalf("there are %d shards, want the meta shard and one user shard", len(all))
	}
	return all[1]
}

// incomingSnapshots returns the files of the snapshots that the node is receiving.
func (p *process) incomingSnapshots() []string {
	p.t.Helper()
	entries, err := os.ReadDir(filepath.Join(p.Store, "incoming"))
	if err != nil && !os.IsNotExist(err) {
		p.t.Fatal(err)
	}
	var names []string
	for _, e := range entries {
		names = append(names, e.Name())
	}
	return names
}

// waitReceivingSnapshot waits until a node that was just started has received a part of a
// large snapshot and ingested nothing. The caller keeps it in this state with a low
// snapshot.rate.
func (c *cluster) waitReceivingSnapshot(p *process) {
	c.t.Helper()
	c.waitFor(60*time.Second, "a snapshot is being received", func() bool {
		if _, err := p.Metric("kiloraft_shards"); err != nil {
			return false // the node is still starting
		}
		return len(p.incomingSnapshots()) > 0 && p.metric("kiloraft_snapshot_received_bytes_total") >= 1<<20
	})
	if p.metric("kiloraft_ingests_total") != 0 {
		c.t.Fatal("the snapshot was ingested too early for this test")
	}
}

// TestLaggingNodeCatchesUpBySnapshot stops a node while the others write more than their
// logs keep. After its restart the node gets a snapshot that is large enough to be ingested.
// Then it leads the shard, and must have every write.
func TestLaggingNodeCatchesUpBySnapshot(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	c := startCluster(t, 3, 1)
	lagging := c.Nodes[2]
	lagging.Kill()
	cl := c.client()
	content := dataset{keys: 6000, valueBytes: 4 << 10}
	content.write(t, cl)
	lagging.start()
	c.waitHealthy()
	// A replica that lacks a few hundred entries, of any size, counts as caught up. So the
	// cluster may be healthy before the snapshot has arrived.
	c.waitFor(60*time.Second, "the lagging node ingests a snapshot", func() bool { return lagging.metric("kiloraft_ingests_total") > 0 })
	c.waitHealthy()
	id := fmt.Sprint(c.userShard().ID)
	if o := c.run("shard", "transfer-leader", id, "--to", fmt.Sprint(c.nodeID(lagging))); o.Code != 0 {
		t.Fatalf("transfer of shard %s to the node that was lagging: %s", id, o.Stderr)
	}
	content.mustBeStored(t, cl)
}

// TestKillsDuringASnapshot kills the receiver of a snapshot, and then the sender of the next
// one, each with SIGKILL in the middle of the stream. The incomplete snapshot is discarded,
// and another one is sent without help. No write is lost, the replicas are equal, and no
// file is left over.
func TestKillsDuringASnapshot(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	c := startCluster(t, 3, 1)
	c.slowDownSnapshots()
	receiver := c.Nodes[2]
	receiver.Kill()
	content := dataset{keys: 400, valueBytes: 60 << 10}
	cl := c.client()
	content.write(t, cl)

	receiver.start()
	c.waitReceivingSnapshot(receiver)
	receiver.Kill()
	if len(receiver.incomingSnapshots()) == 0 {
		t.Fatal("the receiver was not receiving when it was killed: it has no incomplete snapshot")
	}
	c.mustRun(nil, "kv", "put", "between", "kills") // two of three nodes serve

	receiver.start()
	c.waitReceivingSnapshot(receiver)
	sender := c.leaderProcess(c.userShard())
	if sender == nil {
		t.Fatal("the shard has no leader, and so the snapshot has no sender")
	}
	sender.Kill()
	c.waitFor(30*time.Second, "the receiver discards the incomplete snapshot", func() bool {
		return receiver.metric("kiloraft_snapshots_discarded_total") > 0
	})
	if receiver.metric("kiloraft_ingests_total") != 0 {
		t.Error("an incomplete snapshot was ingested")
	}

	// The third node sends a snapshot of its own. The user shard has no majority until that
	// is installed. The meta shard has one at once, and accepts settings.
	c.waitFor(60*time.Second, "snapshot.rate is set", func() bool { return c.run("settings", "set", "snapshot.rate", "1GiB").Code == 0 })
	c.waitFor(60*time.Second, "the new leader's snapshot is ingested", func() bool { return receiver.metric("kiloraft_ingests_total") == 1 })
	c.mustRun(nil, "kv", "put", "without", "the sender", "--timeout", "30s")

	sender.start()
	c.waitHealthy()
	c.waitReplicasEqual()
	content.mustBeStored(t, cl)
	c.mustGet("between", "kills")
	c.mustGet("without", "the sender")
	for _, p := range c.Nodes {
		if files := p.incomingSnapshots(); len(files) > 0 {
			t.Errorf("%s has files of snapshots left over: %v", p.name, files)
		}
	}
}
