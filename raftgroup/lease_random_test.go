package raftgroup

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"testing/cryptotest"
	"time"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// leasesAtRandom runs three idle groups under faults, with clocks that run up to 8 % fast or slow. No
// leader may have a lease when a later one is elected, and everything converges in the end.
func leasesAtRandom(t *testing.T, seed uint64) error {
	cryptotest.SetGlobalRandom(t, seed) // raft's election timeouts
	low := shard.ID(5)
	if seed%4 == 3 { // most nodes then wait only for the meta shard's leader
		low = shard.MetaID
	}
	high := low + 2
	rnd := rand.New(rand.NewPCG(seed, 11))
	c := newCluster(t, 5000+seed, 3+rnd.IntN(3))
	randomTimeouts := seed%2 == 1
	c.config = func(cfg *Config) {
		cfg.SupportDuration = time.Duration(400+rnd.IntN(1600)) * time.Millisecond
		if randomTimeouts {
			cfg.ElectionTimeout = time.Duration(1+rnd.IntN(3000)) * time.Millisecond
			cfg.RequestsSeen = func() uint64 { return uint64(c.env.Now() / (15 * time.Second)) }
			cfg.WaitsOnlyForMetaLeader = low == shard.MetaID && cfg.Node != 3
		}
	}
	for _, n := range c.nodes {
		n.driftPPM = int64(rnd.IntN(160_001)) - 80_000
	}
	for id := low; id <= high; id++ {
		c.bootstrap(id, 1, 2, 3)
	}
	c.start()
	c.lossPercent, c.duplicatePercent, c.latePercent = uint64(rnd.IntN(3)), uint64(rnd.IntN(3)), uint64(rnd.IntN(4))
	terms := map[shard.ID]uint64{}
	check := func() error {
		for id := low; id <= high; id++ {
			if err := c.checkLeases(id, terms); err != nil {
				return err
			}
		}
		return nil
	}
	for range 60 {
		c.injectFault(rnd, low+shard.ID(rnd.IntN(3)))
		if randomTimeouts {
			c.refuseAtRandom(rnd)
		}
		for end := c.env.Now() + time.Duration(rnd.IntN(1500))*time.Millisecond; c.env.Now() < end && c.env.Step(); {
			if err := check(); err != nil {
				return fmt.Errorf("seed %d, %v: %w", seed, c.env.Now(), err)
			}
		}
	}
	c.lossPercent, c.duplicatePercent, c.latePercent = 0, 0, 0
	c.healAll()
	for id := low; id <= high; id++ {
		if !c.within(time.Minute, func() bool { return c.converged(id) }) {
			return fmt.Errorf("seed %d: shard %d has not converged a minute after everything was healed", seed, id)
		}
	}
	return check()
}

// checkLeases compares the leases of a shard with the newest term in which a leader was elected.
func (c *cluster) checkLeases(id shard.ID, terms map[shard.ID]uint64) error {
	for _, n := range c.nodes {
		if m := n.machine(id); m != nil && m.stopped == nil {
			if term, leads := m.g.raft.leads(); leads {
				terms[id] = max(terms[id], term)
			}
		}
	}
	for _, n := range c.nodes {
		m := n.machine(id)
		if m == nil || m.stopped != nil {
			continue
		}
		if term, _ := m.g.raft.leads(); term < terms[id] && m.g.hasLease() {

			return fmt.Errorf("node %d has a lease on shard %d in term %d, and a leader was elected in term %d", n.id, id, term, terms[id])
		}
	}
	return nil
}

// refuseAtRandom makes a node seem dead, whether it is or not. Sometimes it cuts the node off, too.
func (c *cluster) refuseAtRandom(rnd *rand.Rand) {
	n := c.nodes[rnd.IntN(len(c.nodes))]
	if rnd.IntN(6) == 0 {
		c.heal()
		c.runFor(time.Second)
		c.isolate(n.id)
	}
	c.refuse(n)
}

// injectFault does something to the cluster, or to one shard.
func (c *cluster) injectFault(rnd *rand.Rand, id shard.ID) {
	n := c.nodes[rnd.IntN(len(c.nodes))]
	l := c.leader(id)
	switch rnd.IntN(14) {
	case 0, 1:
		if n.host != nil {
			n.crash()
		}
	case 2, 3, 4:
		for _, n := range c.nodes {
			if n.host == nil {
				n.start()
			}
		}
	case 5, 6:
		other := c.nodes[rnd.IntN(len(c.nodes))]
		c.cut[[2]shard.NodeID{n.id, other.id}] = true
		if rnd.IntN(2) == 0 {
			c.cut[[2]shard.NodeID{other.id, n.id}] = true
		}
	case 7:
		c.heal()
	case 8:
		if n.host != nil {
			n.env.pause()
		}
	case 9:
		for _, n := range c.nodes {
			if n.host != nil {
				n.env.resume()
			}
		}
	case 10:
		if l != nil {
			l.propose(id, "k=v")
		}
	case 11:
		if l != nil {
			l.group(id).TransferLeader(shard.ReplicaID(1+rnd.IntN(5)), func(error) {})
		}
	default:
		if l != nil {
			c.changeMembers(rnd, id, l)
		}
	}
}

// changeMembers proposes the next step of a move, or begins one.
func (c *cluster) changeMembers(rnd *rand.Rand, id shard.ID, l *testNode) {
	d := &l.machine(id).state.Descriptor
	var changes []shard.Change
	var learner *shard.Replica
	for i := range d.Replicas {
		if d.Replicas[i].Role == shard.Learner {
			learner = &d.Replicas[i]
		}
	}
	switch voter := d.Replicas[rnd.IntN(len(d.Replicas))]; {
	case d.IsJoint():
		changes = []shard.Change{{Kind: shard.LeaveJoint}}
	case learner == nil:
		node := shard.NodeID(1 + rnd.IntN(len(c.nodes)))
		if _, on := d.ReplicaOn(node); on {
			return
		}
		changes = []shard.Change{{Kind: shard.AddLearner, Replica: d.NextReplica, Node: node}}
	case voter.Role == shard.Voter && rnd.IntN(3) > 0:
		changes = []shard.Change{{Kind: shard.Promote, Replica: learner.ID}, {Kind: shard.Demote, Replica: voter.ID}}
	default:
		changes = []shard.Change{{Kind: shard.RemoveLearner, Replica: learner.ID}}
	}
	l.group(id).ProposeMembership(l.machine(id).leadership.Term, shard.MembershipChange{Shard: id, Epoch: d.Epoch, Changes: changes}, func(error) {})
}

func (c *cluster) healAll() {
	c.heal()
	for _, n := range c.nodes {
		if n.host == nil {
			n.start()
		}
		n.env.resume()
	}
}

// TestLeasesAtRandom: see leasesAtRandom.
func TestLeasesAtRandom(t *testing.T) {
	cputest.Long(t)
	for seed := range uint64(100) {
		if err := leasesAtRandom(t, seed); err != nil {
			t.Fatal(err)
		}
	}
}
