package driver

import (
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// TestQuietCluster: while all nodes are idle and live, only full polls ask them. What operators record is found as
// soon as ever, and so is a node that dies.
func TestQuietCluster(t *testing.T) {
	w := newCluster(t, 3, 5)
	w.recordsVersion = 1
	// Node 4 was decommissioned.
	w.kv.Put(router.NodeKey(4), router.AppendNodeRecord(nil, &router.NodeRecord{ID: 4, State: shard.Removed}))
	d := w.newDriver()
	d.Start(1)
	w.until(time.Minute, "up-replicated", w.upReplicated)
	w.quiet = true
	w.env.Advance(10 * time.Second)
	before := w.polls
	w.env.Advance(time.Minute)
	if polls := w.polls - before; polls > 12 {
		t.Errorf("%d polls in a quiet minute", polls)
	}
	for _, n := range d.Summary().Nodes {
		if n.ID != 4 && (!n.Live || n.Silence != 0) {
			t.Errorf("node %d: live %v, silent for %v", n.ID, n.Live, n.Silence)
		}
	}

	w.setNodeState(2, shard.Draining)
	w.recordsVersion++
	w.until(3*time.Second, "node 2 leads nothing", func() bool { return w.leaders()[1] == 0 })

	w.env.Advance(10 * time.Second)
	w.kill(3)
	w.quiet = false
	w.until(liveTimeout+2*fullPollIntervalMin, "node 3 is silent", func() bool {
		for _, n := range d.Summary().Nodes {
			if n.ID == 3 {
				return !n.Live
			}
		}
		return false
	})
}

// A replica that wakes for a moment makes nobody report on all of many shards. Lasting work does.
func TestBriefWorkInLargeCluster(t *testing.T) {
	cputest.Long(t)
	w := newCluster(t, 1, shardsPerFullPoll)
	w.recordsVersion, w.quiet = 1, true
	w.newDriver().Start(1)
	w.env.Advance(10 * time.Second)
	before := w.reportedReplicas
	for range 3 {
		w.quiet = false
		w.env.Advance(2 * time.Second)
		w.quiet = true
		w.env.Advance(8 * time.Second)
	}
	if full := (w.reportedReplicas - before) / shardsPerFullPoll; full != 1 {
		t.Errorf("%d polls for all shards in %v", full, idleFullPollInterval)
	}
	w.quiet = false
	w.env.Advance(idlePollInterval + briefWork)
	before = w.reportedReplicas
	w.env.Advance(2*stableIntervalMax + time.Second)
	if full := (w.reportedReplicas - before) / shardsPerFullPoll; full < 2 {
		t.Errorf("%d polls for all shards of a busy cluster", full)
	}
}

// Transfers do not wait for the rare polls of a large cluster.
func TestManyLeadersSpreadBetweenPolls(t *testing.T) {
	cputest.Long(t)
	w := newCluster(t, 3, shardsPerFullPoll)
	for _, s := range w.shards {
		for id := shard.ReplicaID(2); id <= 3; id++ {
			s.d.Replicas = append(s.d.Replicas, shard.Replica{ID: id, Node: shard.NodeID(id), Role: shard.Voter})
			s.match[id] = commitIndex
		}
		s.d.NextReplica = 4
	}
	w.newDriver().Start(1)
	w.env.Advance(3 * time.Second)
	if moved := len(w.shards) - w.leaders()[0]; moved < 500 {
		t.Errorf("%d leaders have moved in 3 s", moved)
	}
}

func TestStableClusterIsPolledRarelyUntilANodeFails(t *testing.T) {
	w := newCluster(t, 3, partialDecisionMin)
	w.newDriver().Start(1)
	w.until(10*time.Minute, "up-replicated", w.upReplicated)
	w.env.Advance(20 * time.Second)
	reportedIn := func(d time.Duration) int {
		before := w.reportedReplicas
		w.env.Advance(d)
		return w.reportedReplicas - before
	}
	stable := reportedIn(10 * time.Second)
	w.kill(3)
	if failing := reportedIn(10 * time.Second); stable < partialDecisionMin || failing < 2*stable {
		t.Errorf("%d replicas were reported while all was well, and %d with a node down", stable, failing)
	}
}
