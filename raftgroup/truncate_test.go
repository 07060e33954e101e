package raftgroup

import (
	"fmt"
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// logLength returns how many entries a node's log of a shard has.
func (c *cluster) logLength(id shard.ID, n *testNode) uint64 {
	c.t.Helper()
	first, err := n.group(id).log.FirstIndex()
	last, err2 := n.group(id).log.LastIndex()
	if err != nil || err2 != nil {
		c.t.Fatal(err, err2)
	}
	return last + 1 - first
}

// All replicas soon delete what all of them have, and keep what one of them lacks.
func TestTruncationOfWhatAllHave(t *testing.T) {
	c := newStartedCluster(t, 34, 3)
	write := func() {
		for i := range 3 * storage.RangeDeleteEntries {
			c.put(5, fmt.Sprintf("k=%d", i))
		}
	}
	write()
	c.mustAgree(5)
	for _, n := range c.nodes {
		if length := c.logLength(5, n); length > 2*storage.RangeDeleteEntries {
			t.Errorf("the log on node %d has %d entries", n.id, length)
		}
	}
	l := c.waitLeader(5)
	far := c.node(l.id%3 + 1)
	far.crash()
	write()
	for _, n := range c.nodes {
		if n != far && c.logLength(5, n) < 3*storage.RangeDeleteEntries {
			t.Errorf("the log on node %d has only %d entries", n.id, c.logLength(5, n))
		}
	}
	far.start()
	c.mustAgree(5)
	if far.machine(5).installs != 0 {
		t.Error("a replica that was down for a moment needed a snapshot")
	}
	write()
	c.mustAgree(5)
	for _, n := range c.nodes {
		if length := c.logLength(5, n); length > 2*storage.RangeDeleteEntries {
			t.Errorf("after the return the log on node %d has %d entries", n.id, length)
		}
	}
}

func TestLargeEntriesAreTruncatedSooner(t *testing.T) {
	c := newCluster(t, 36, 3)
	c.startShard()
	for range 100 {
		c.put(5, "k="+strings.Repeat("v", 16<<10))
	}
	c.mustAgree(5)
	for _, n := range c.nodes {
		if length := c.logLength(5, n); length > 40 {
			t.Errorf("the log on node %d has %d entries", n.id, length)
		}
	}
}

// A leader's disk hangs while its followers go on. They keep what the leader would lose in a crash.
func TestTruncationKeepsWhatTheLeaderHasNotSynced(t *testing.T) {
	c := newCluster(t, 35, 3)
	l, follower, _ := c.startShard()
	l.env.stuck = "storage sync"
	first, err := follower.group(5).log.FirstIndex()
	if err != nil {
		t.Fatal(err)
	}
	for i := range 3 * storage.RangeDeleteEntries {
		c.put(5, fmt.Sprintf("k=%d", i))
		if now, _ := follower.group(5).log.FirstIndex(); now != first {
			break
		}
	}
	l.crash()
	l.start()
	c.mustAgree(5)
	if l.machine(5).installs != 0 {
		t.Error("the former leader needed a snapshot")
	}
}
