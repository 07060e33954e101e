package sim

import (
	"slices"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

// A merge or a sweep takes a few milliseconds, so a fault at a random moment rarely meets one. With InterruptChange a fault also
// begins right after a replica has applied one of their steps. It is one of the faults that the seed has enabled.

const (
	// One in interruptOneIn of the steps that any replica applies is followed by a fault, within interruptDelayMax.
	interruptOneIn    = 6
	interruptDelayMax = time.Millisecond
	// interruptPause is the least time between two such faults. Most changes are completed in between.
	interruptPause = 500 * time.Millisecond
)

// interruptions are the faults that can be aimed at a node that has applied a step in a shard. Each reports whether it did anything.
var interruptions = []struct {
	fault  Fault
	inject func(n *Nemesis, node *Node, id shard.ID) bool
}{
	{CrashNode, (*Nemesis).crashBriefly},
	{CrashAllNodes, func(n *Nemesis, _ *Node, id shard.ID) bool {
		for _, node := range n.cluster.nodes {
			n.crashBriefly(node, id)
		}
		return true
	}},
	{PartitionNodes, func(n *Nemesis, node *Node, _ shard.ID) bool { return n.partition(node, n.outage()) }},
	{PauseNode, func(n *Nemesis, node *Node, _ shard.ID) bool { return n.pause(node, n.outage()) }},
	{BreakStreams, func(n *Nemesis, node *Node, _ shard.ID) bool { return n.breakStreamsOf(node) }},
	{FailDisk, func(n *Nemesis, node *Node, _ shard.ID) bool { return n.failDiskOf(node) }},
	{TransferLeader, func(n *Nemesis, _ *Node, id shard.ID) bool { return n.transferLeaderOf(id) }},
	{MoveReplica, func(n *Nemesis, _ *Node, id shard.ID) bool { return n.moveReplicaOf(id) }},
	{SplitShard, func(n *Nemesis, _ *Node, id shard.ID) bool { return n.splitWithin(id) }},
	{MergeShards, func(n *Nemesis, _ *Node, id shard.ID) bool { return n.mergeBeside(id) }},
}

// interrupt is one of Checker.onApply.
func (n *Nemesis) interrupt(node *Node, id shard.ID, c *shard.Command) {
	l := n.cluster.loop
	isStep := c.Kind.IsAboutMerge() || c.Kind == shard.KindSweep || c.DeletesAll()
	if !isStep || l.now < n.nextInterruption || l.rand.IntN(interruptOneIn) > 0 {
		return
	}
	n.nextInterruption = l.now + interruptPause
	step := c.Kind.Name()
	l.After(l.between(0, interruptDelayMax)*time.Duration(l.rand.IntN(2)), "interrupt", func() {
		if n.stopped || n.changesOnly {
			return
		}
		n.event("interrupt shard %d after a %s on %s", id, step, node.Name)
		if l.rand.IntN(3) == 0 { // one that has not applied the step, perhaps
			node = n.randomNode()
		}
		for _, i := range l.rand.Perm(len(interruptions)) {
			if x := &interruptions[i]; n.faults.Has(x.fault) && x.inject(n, node, id) {
				n.injected[InterruptChange]++
				return
			}
		}
	})
}

// outage returns for how long an interruption keeps a node away: a moment, about an election, or longer than a merge waits.
func (n *Nemesis) outage() time.Duration {
	l := n.cluster.loop
	return l.between(time.Millisecond, []time.Duration{50 * time.Millisecond, time.Second, 3 * time.Second}[l.rand.IntN(3)])
}

func (n *Nemesis) crashBriefly(node *Node, _ shard.ID) bool {
	if !node.Up() {
		return false
	}
	down := n.outage()
	n.event("crash %s, down for %v", node.Name, down)
	node.Crash(false, 50*time.Millisecond)
	n.restartAfter(node, down)
	return true
}

// splitWithin splits a shard, if one of a few random keys lies in it.
func (n *Nemesis) splitWithin(id shard.ID) bool {
	for range 10 {
		if key := n.randomSplitKey(); n.cluster.shardOf(key) == id {
			return n.splitAt(key)
		}
	}
	return false
}

// mergeBeside asks for the merge at one of the borders of a shard.
func (n *Nemesis) mergeBeside(id shard.ID) bool {
	all := n.cluster.shards()
	i := slices.IndexFunc(all, func(d shard.Descriptor) bool { return d.ID == id }) + n.cluster.loop.rand.IntN(2)
	return i > firstUserShard && i < len(all) && n.mergeAt(all[i].Span.Start)
}
