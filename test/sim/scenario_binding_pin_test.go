package sim

import (
	"slices"
	"time"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/meta/pins"
	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
)

// binder pins a prefix to region=eu in a cluster of three regions. The first nodes are in that region.
type binder struct {
	*pinner
	pin *pins.Pin
}

func bindingScript(script func(*binder), binary clusterversion.Version, localities ...shard.Locality) scripted {
	return scripted{script: func(s *Script) {
		b := &binder{pinner: &pinner{s, s.run.cluster}}
		b.pin = &pins.Pin{Prefix: string(s.run.workload.keys[5][1:2]), Locality: "region=eu"}
		for i, n := range b.c.nodes {
			n.locality = localities[i]
		}
		powerCut(b.c.nodes)
		s.untilRegistered()
		b.c.setSetting(catalog.PlacementDeadAfter, "5s")
		script(b)
	}, adjust: func(cfg *Config) {
		cfg.Nodes, cfg.Binaries = len(localities), []clusterversion.Version{binary}
		cfg.Workload.Think, cfg.Workload.BasicOpsOnly = 500*time.Millisecond, true
	}}
}

func (b *binder) pinnedShards() []shard.Descriptor {
	return slices.DeleteFunc(slices.Clone(b.c.shards()), func(d shard.Descriptor) bool {
		return !d.Span.Overlaps(b.pin.Span())
	})
}

func (b *binder) hasPinnedReplica(id shard.NodeID) bool {
	return slices.ContainsFunc(b.pinnedShards(), func(d shard.Descriptor) bool {
		_, member := d.ReplicaOn(id)
		return member
	})
}

// awaitInside waits until all pinned shards have just three voters, on running nodes of the locality.
func (b *binder) awaitInside(what string) {
	elsewhere := func(r shard.Replica) bool {
		return r.Role != shard.Voter || !b.c.isInside(b.pin, r.Node) || !b.c.nodeNamed(b.c.nodeName(r.Node)).Up()
	}
	b.await(what, func() bool {
		return !slices.ContainsFunc(b.pinnedShards(), func(d shard.Descriptor) bool {
			return !b.pin.Span().Covers(d.Span) || len(d.Replicas) != 3 || slices.ContainsFunc(d.Replicas, elsewhere)
		})
	})
}

// bind has the checker enforce the pin until the end. Meanwhile operators ask for random moves, and so does a caller
// that knows no pins, like a placement driver that has yet to read them.
func (b *binder) bind() {
	b.Sleep(500 * ms) // for additions that were admitted before
	b.run.checker.bindingPin = b.pin
	r := b.run.loop.rand
	b.Every(700*ms, func() {
		shards, target := b.pinnedShards(), b.run.nemesis.randomNode()
		leader, state := b.c.leaderOf(shards[r.IntN(len(shards))].ID)
		d := &state.Descriptor
		if leader == nil || !target.Serving() || b.c.isInside(b.pin, target.ID) {
			return
		}
		if _, member := d.ReplicaOn(target.ID); member {
			return
		}
		if r.IntN(2) == 0 {
			move := catalog.Operation{Shard: d.ID, Source: leader.ID, Target: target.ID}
			leader.node.Catalog().BeginOperation(move, func(catalog.Operation, error) {})
			return
		}
		add := []shard.Change{{Kind: shard.AddLearner, Replica: d.NextReplica, Node: target.ID}}
		leader.node.ChangeMembership(shard.MembershipChange{Shard: d.ID, Epoch: d.Epoch, Changes: add},
			func(shard.Descriptor, error) {})
	})
}

// join replaces a node by one with an empty store.
func (b *binder) join(n *Node, locality shard.Locality) {
	erase(n)
	n.locality = locality
	rejoin(n)
	b.untilRegistered()
}

func (b *binder) decommission(n *Node) {
	recorded := false
	for ; !recorded; b.Sleep(500 * ms) {
		n.node.Catalog().SetNodeState(n.ID, shard.Decommissioning, 0,
			func(_ router.NodeRecord, err error) { recorded = recorded || err == nil })
	}
}

// pinBinds takes a pinned locality through moves, splits, a merge, a death, a decommission, joins, and a restart
// without the locality. It has one node to spare at first, and none later.
func pinBinds(b *binder) {
	nodes, key := b.c.nodes, append(b.pin.Span().Start, 1)
	d := b.c.descriptorOf(key)
	for _, n := range nodes[4:] {
		if _, member := d.ReplicaOn(n.ID); !member { // this move is under way when the pin is set
			move := catalog.Operation{Shard: d.ID, Source: d.Replicas[0].Node, Target: n.ID}
			n.node.Catalog().BeginOperation(move, func(catalog.Operation, error) {})
			break
		}
	}
	b.Sleep(b.run.loop.between(0, time.Second))
	b.record(b.pin)
	b.bind()
	b.splitWithin(b.pin, 3)
	b.awaitInside("the pin is met")

	b.await("two pinned shards merge", func() bool {
		if !slices.Equal(b.c.descriptorOf(key).Span.Start, key) {
			return true
		}
		left, right := b.c.neighboursAt(key)
		merge := catalog.Operation{Shard: right.ID, Merge: &catalog.Merge{Left: left.ID, Key: key, Epoch: right.Epoch}}
		nodes[4].node.Catalog().BeginOperation(merge, func(catalog.Operation, error) {})
		b.Sleep(500 * ms)
		return false
	})

	erase(nodes[0])
	b.awaitInside("a dead node is replaced within the locality")

	leaving := nodes[1].ID
	b.decommission(nodes[1])
	b.run.nemesis.transferLeaderOf(shard.MetaID)
	b.join(nodes[0], "")
	b.Sleep(3 * time.Second)
	b.Require(b.hasPinnedReplica(leaving), "a decommission has not waited for a node in the locality")

	nodes[0].Crash(false, 0)
	nodes[0].locality = "region=eu,zone=a"
	nodes[0].Start()
	b.Until("the decommission ends", func() bool { return !b.isMember(leaving) })
	b.join(nodes[1], "region=eu,zone=b")
	b.awaitInside("the pin is met again")

	nodes[2].Crash(false, 0)
	b.Sleep(time.Second)
	nodes[2].locality = ""
	nodes[2].Start()
	b.awaitInside("the replicas leave a node that has lost its locality")
}

// pinBindsFromFinalization has a pin whose repair leaves the locality until the upgrade is finalized, and not later.
func pinBindsFromFinalization(b *binder) {
	u, victim := upgrade{b.Script, b.c, &b.run.checker.versions}, b.c.nodes[0]
	b.record(b.pin)
	b.awaitInside("the pin is met")
	u.roll(newBinary, b.c.nodes...)
	victim.Crash(false, 0)
	b.await("a dead node is replaced", func() bool { return !b.hasPinnedReplica(victim.ID) })
	victim.Start()
	u.finalize()
	b.bind()
	b.awaitInside("the replica returns")
	victim.Crash(false, 0)
	b.await("the other shards are repaired", func() bool {
		return !slices.ContainsFunc(b.c.shards(), func(d shard.Descriptor) bool {
			_, member := d.ReplicaOn(victim.ID)
			return member && !b.run.checker.isBound(&d)
		})
	})
	b.Require(b.hasPinnedReplica(victim.ID), "a repair has not waited for a node in the locality")
	victim.Start()
}
