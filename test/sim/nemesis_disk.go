package sim

import (
	"slices"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

// A cluster survives the loss of disks as long as every shard keeps a majority on the other
// nodes. The faults in this file respect that limit. They do not take into account which other
// faults are active.

// canLoseDisk reports whether every shard keeps a majority if a node loses its disk besides those
// that have lost theirs. In a joint configuration both majorities count, also if a mover has only asked for it.
func (n *Nemesis) canLoseDisk(node *Node) bool {
	if node.ID == 0 || n.corruptNode != nil {
		return false
	}
	without := append(slices.Clone(n.lostNodes), node.ID)
	for _, d := range n.cluster.checker.newestDescriptors() {
		if !majorityWithout(&d, without, shard.Outgoing) || !majorityWithout(&d, without, shard.Incoming) || hasOnlyLearner(&d, node.ID) {
			return false
		}
		if mayPromoteBesideLostVoter(&d, without) {
			return false
		}
		for _, s := range n.swaps {
			if !majorityWithout(new(s.appliedTo(d)), without, shard.Incoming) {
				return false
			}
		}
	}
	return true
}

// hasOnlyLearner reports whether a node has a learner of a shard with a single voter. The learner
// may be about to be promoted, and a shard with two voters cannot lose either. With
// more voters, placement ensures that a voter may be lost right after its promotion.
func hasOnlyLearner(d *shard.Descriptor, node shard.NodeID) bool {
	r, there := d.ReplicaOn(node)
	return countVoters(d.Replicas) == 1 && there && r.Role == shard.Learner
}

// mayPromoteBesideLostVoter reports whether some nodes have both a learner and as many voters as a shard can lose. Until
// placement has noticed the loss of either, it may replace a healthy voter by that learner.
func mayPromoteBesideLostVoter(d *shard.Descriptor, lost []shard.NodeID) bool {
	gone := slices.DeleteFunc(slices.Clone(d.Replicas), func(r shard.Replica) bool { return !slices.Contains(lost, r.Node) })
	voters := countVoters(gone)
	return voters > 0 && voters < len(gone) && 2*(voters+1) >= countVoters(d.Replicas)
}

// majorityWithout reports whether a majority of the voters is left without some nodes. half is
// the role that votes in addition to voters in one half of a joint configuration.
func majorityWithout(d *shard.Descriptor, without []shard.NodeID, half shard.Role) bool {
	all, left := 0, 0
	for _, r := range d.Replicas {
		if r.Role != shard.Voter && r.Role != half {
			continue
		}
		all++
		if !slices.Contains(without, r.Node) {
			left++
		}
	}
	return 2*left > all
}

// loseDisk replaces the disk of a random node. The node joins again under a new ID.
func (n *Nemesis) loseDisk() bool {
	node := n.randomNode()
	if !n.canLoseDisk(node) {
		return false
	}
	n.loseDiskOf(node)
	return true
}

func (n *Nemesis) loseDiskOf(node *Node) {
	n.event("%s loses its disk, and joins again", node.Name)
	n.lostNodes = append(n.lostNodes, node.ID)
	node.loseDisk()
	n.restartAfter(node, n.cluster.loop.between(time.Millisecond, 2*time.Second))
}

// corruptDisk flips a bit on the disk of a node that is down. Whatever reads the bit must detect
// it: the store does not open, the store fails, or the replica stops. After a while the
// corruption is repaired, detected or not.
func (n *Nemesis) corruptDisk() bool {
	l, node := n.cluster.loop, n.randomNode()
	if !n.canLoseDisk(node) {
		return false
	}
	node.crashIfUp(false, 50*time.Millisecond)
	file, undo, err := node.disk.flipBit(l)
	if err != nil {
		node.fail("flipping a bit", err)
	}
	n.restartAfter(node, l.between(time.Millisecond, 200*time.Millisecond))
	if file == "" {
		return false
	}
	n.event("a bit of %s of %s flips", file, node.Name)
	n.corruptNode, n.undoCorruption = node, undo
	n.cluster.checker.hadCorruption = true
	n.cluster.checker.corruptNode = node.Name
	l.After(l.between(time.Second, 5*time.Second), "repair", n.repairCorruptDisk)
	return true
}

// repairCorruptDisk gives the corrupt node a new disk. If shards have come to depend on the node
// meanwhile, it flips the bit back instead.
func (n *Nemesis) repairCorruptDisk() {
	node := n.corruptNode
	if node == nil {
		return
	}
	n.corruptNode = nil
	if n.canLoseDisk(node) {
		n.loseDiskOf(node)
	} else {
		n.event("the bit of %s flips back", node.Name)
		node.crashIfUp(false, 50*time.Millisecond)
		if err := n.undoCorruption(); err != nil {
			node.fail("flipping a bit back", err)
		}
		n.restartAfter(node, n.cluster.loop.between(time.Millisecond, 200*time.Millisecond))
	}
	n.cluster.checker.corruptNode = ""
}

func (n *Nemesis) failDisk() bool { return n.failDiskOf(n.randomNode()) }

// failDiskOf makes a disk fail at the next write or sync of a random kind. The node ends, and
// restarts with what was durable.
func (n *Nemesis) failDiskOf(node *Node) bool {
	if !node.Serving() || node == n.corruptNode || node.disk.fs.fault.Load() != nil {
		return false
	}
	f := randomDiskFault(n.cluster.loop)
	n.event("the disk of %s is to fail: %v", node.Name, f)
	node.disk.fs.fault.Store(f)
	return true
}

// fillDisks leaves little free space on the disks of all nodes, or of random ones, for a while.
func (n *Nemesis) fillDisks() bool {
	l := n.cluster.loop
	all := l.rand.IntN(2) == 0
	var nodes []*Node
	for _, node := range n.cluster.nodes {
		if all || l.rand.IntN(3) == 0 {
			nodes = append(nodes, node)
		}
	}
	n.fill(nodes)
	return len(nodes) > 0
}

// fill leaves little free space on the disks of some nodes for a while. Values are refused then.
// What was acknowledged before and in between must last.
func (n *Nemesis) fill(nodes []*Node) {
	d := n.cluster.loop.between(time.Second, 8*time.Second)
	n.event("%d disks are nearly full for %v", len(nodes), d)
	for _, node := range nodes {
		disk := node.disk
		disk.full.Store(true)
		n.cluster.loop.After(d, "free space", func() { disk.full.Store(false) })
	}
}

// onDiskFailure is called when a node has ended because its disk failed.
func (n *Nemesis) onDiskFailure(node *Node) {
	n.diskFailures++
	if node == n.corruptNode {
		return // repairCorruptDisk restarts it
	}
	n.restartAfter(node, n.cluster.loop.between(time.Millisecond, 2*time.Second))
}

// leaveNodeDown stops a node for good, if every shard keeps a majority without it.
func (n *Nemesis) leaveNodeDown() {
	nodes := slices.Clone(n.cluster.nodes)
	n.cluster.loop.rand.Shuffle(len(nodes), func(i, k int) { nodes[i], nodes[k] = nodes[k], nodes[i] })
	for _, node := range nodes {
		if !n.canLoseDisk(node) {
			continue
		}
		n.injected[LeaveNodeDown]++
		n.event("%s stays down", node.Name)
		node.crashIfUp(false, 50*time.Millisecond)
		node.staysDown = true
		return
	}
}
