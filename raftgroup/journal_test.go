package raftgroup

import (
	"fmt"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

// newJournalCluster returns three crowded hosts.
func newJournalCluster(t *testing.T, workers int, budget int64) *cluster {
	c := newCluster(t, 1, 3)
	c.config = func(cfg *Config) {
		cfg.CrowdedGroups, cfg.Workers, cfg.journalBytes, cfg.LogBytesMax = -1, workers, budget, 8<<10
	}
	return c
}

func (h *Host) bytesInJournals() (bytes int64) {
	for _, w := range h.workers {
		bytes += w.journal.Bytes()
	}
	return bytes
}

func TestJournalsShareABudgetAndDrain(t *testing.T) {
	const workers, budget = 16, 32 << 10
	c := newJournalCluster(t, workers, budget)
	for i := range shard.ID(workers) {
		c.bootstrap(5+i, 1, 2, 3)
	}
	c.start()
	h, most := c.node(1).host, int64(0)
	for i := range shard.ID(30 * workers) {
		c.put(5+i%workers, fmt.Sprintf("k=%d", i))
		most = max(most, h.Stats().JournalBytes)
	}
	if most < budget/3 || most > budget {
		t.Errorf("the journals had up to %d bytes of %d", most, budget)
	}
	c.untilAll("the journals are empty", func(n *testNode) bool { return n.host.Stats().JournalBytes == 0 })
}

func TestJournalBeginsBeforeTheHostIsCrowded(t *testing.T) {
	for groups, want := range map[shard.ID]bool{16: false, 17: true} {
		c := newCluster(t, 2, 3)
		for i := range groups {
			c.bootstrap(5+i, 1, 2, 3)
		}
		c.start()
		h, used := c.node(1).host, false
		for i := range 20 * groups {
			c.put(5+i%groups, "k=v")
			used = used || h.bytesInJournals() > 0 // a journal that does not pay is left for a while
		}
		if used != want || h.sleepers.crowded.Load() {
			t.Errorf("%d busy groups: the journal is used: %t; crowded: %t", groups, used, h.sleepers.crowded.Load())
		}
	}
}

func TestJournalIsEmptyWhenIdleOrClosed(t *testing.T) {
	c := newJournalCluster(t, 1, 1<<20)
	c.startAndPut()
	n := c.waitLeader(5)
	for _, end := range []func(){func() { c.runFor(3 * journalIdleInterval) }, n.host.Close} {
		c.put(5, "k=w")
		before := n.host.bytesInJournals()
		end()
		if _, err := n.engine.OpenLog(5, n.group(5).replica); err != nil || before == 0 || n.host.bytesInJournals() > 0 {
			t.Errorf("%d bytes before, %d after; %v", before, n.host.bytesInJournals(), err)
		}
	}
}

func TestSnapshotVoidsTheJournal(t *testing.T) {
	for _, valueBytes := range []int{200, 10 << 10} {
		c := newJournalCluster(t, 1, 1<<20)
		c.startAndPut()
		far := c.node(c.waitLeader(5).id%3 + 1)
		c.mustAgree(5)
		c.leaveBehind(5, far, valueBytes)
		c.heal()
		c.until("a snapshot is installed", func() bool { return far.machine(5).installs > 0 })
		if _, err := far.engine.OpenLog(5, far.group(5).replica); err != nil {
			t.Errorf("the log is still in the journal: %v", err)
		}
		c.put(5, "after=the snapshot")
		c.mustAgree(5)
		far.crash()
		far.start()
		c.mustAgree(5)
	}
}

func TestRemovalVoidsTheJournal(t *testing.T) {
	c := newJournalCluster(t, 1, 1<<20)
	c.bootstrap(5, 1, 2)
	c.start()
	n := c.node(3)
	c.addLearner(5, n.id)
	c.put(5, "k=v")
	c.mustAgree(5)
	c.changeUntilApplied(5, shard.Change{Kind: shard.RemoveLearner, Replica: c.replicaOn(5, n.id)})
	c.until("the replica is gone", func() bool { return n.free(5) })
	n.sync()
	n.crash()
	n.start()
	if !n.free(5) {
		t.Error("the replica is back")
	}
}

func TestStoppedReplicaKeepsItsEntriesInTheJournal(t *testing.T) {
	c := newJournalCluster(t, 1, 1<<20)
	c.startAndPut()
	c.mustAgree(5)
	n := c.node(c.waitLeader(5).id%3 + 1)
	n.machine(5).corrupt = true
	c.put(5, "k=w")
	c.until("the replica has stopped", func() bool { return n.machine(5).stopped != nil })
	want, _ := n.group(5).log.LastIndex()
	c.runFor(2*journalIdleInterval + time.Second)
	n.stop()
	n.start()
	if got, _ := n.group(5).log.LastIndex(); got != want {
		t.Errorf("the log ends at %d, want %d", got, want)
	}
}
