package raftgroup

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// activeCluster is a cluster with short leases, whose nodes count as active while its field says so.
type activeCluster struct {
	*cluster
	active   bool
	requests uint64
}

// newActiveCluster returns a cluster that is not started. adjust may be nil.
func newActiveCluster(t testing.TB, seed uint64, nodes int, adjust func(*Config)) *activeCluster {
	c := &activeCluster{cluster: newCluster(t, seed, nodes), active: true}
	c.config = func(cfg *Config) {
		cfg.RequestsSeen = func() uint64 {
			if c.active {
				c.requests++
			}
			return c.requests
		}
		if adjust != nil {
			adjust(cfg)
		}
	}
	return c
}

// startSettled is startShard, and waits until the long leases of the start have expired.
func (c *activeCluster) startSettled() (leader, a, b *testNode) {
	leader, a, b = c.startShard()
	c.runFor(3 * time.Second)
	return leader, a, b
}

// refuse makes all running nodes find that a node refuses connections.
func (c *cluster) refuse(node *testNode) {
	for _, n := range c.nodes {
		if n != node && n.host != nil {
			n.host.PeerRefused(node.id)
		}
	}
}

func (c *cluster) elections() (n uint64) {
	for _, node := range c.nodes {
		n += node.host.Stats().Elections
	}
	return n
}

// replacedWithoutConflict waits for the successor of a leader that is cut off. That must not be elected
// while the leader has a lease.
func (c *cluster) replacedWithoutConflict(l *testNode, within time.Duration) error {
	if err := c.leaseConflict(5, within); err != nil {
		return err
	}
	if c.leader(5) == l {
		c.t.Errorf("the leader was not replaced within %v", within)
	}
	return nil
}

// rejectedLeader lets a firewall refuse all connections to a leader that runs.
func rejectedLeader(t testing.TB, seed uint64) error {
	c := newActiveCluster(t, 300+seed, 3, nil)
	l := c.node(1)
	c.startSettled()
	c.leadBy(l)
	c.awaitPromises(l, c.node(2), c.node(3))
	c.runFor(time.Duration(seed) * 7 * time.Millisecond)
	c.isolate(l.id)
	c.refuse(l)
	return c.replacedWithoutConflict(l, 350*time.Millisecond)
}

// hastyFollowers have an election timeout that is far below the lease of their idle leader.
func hastyFollowers(t testing.TB) error {
	c := newActiveCluster(t, 320, 3, func(cfg *Config) { cfg.ElectionTimeout = 10 * time.Millisecond })
	c.active = false
	l, a, _ := c.startSettled()
	asked := a.host.support.granted[l.id].askedAt
	c.until("the leader asks again", func() bool { return a.host.support.granted[l.id].askedAt > asked })
	c.runFor(10 * time.Millisecond)
	c.isolate(l.id)
	return c.replacedWithoutConflict(l, time.Second)
}

// shorterRequest follows a long lease with a request for a short one, whose answer is lost.
func shorterRequest(t testing.TB) error {
	c := newActiveCluster(t, 321, 3, nil)
	c.active = false
	l, a, b := c.startSettled()
	c.isolate(l.id)
	for _, n := range []*testNode{a, b} {
		request := supportMessage{incarnation: l.incarnation, sentAt: 1, duration: uint64(time.Millisecond)}
		if err := n.host.Receive(l.id, appendSupport(nil, request)); err != nil {
			t.Fatal(err)
		}
	}
	c.refuse(l)
	return c.replacedWithoutConflict(l, time.Second)
}

// greedyLeader asks for leases that are longer than the support of its followers.
func greedyLeader(t testing.TB) error {
	c := newActiveCluster(t, 322, 3, nil)
	l, a, b := c.startSettled()
	for _, n := range []*testNode{a, b} {
		c.runFor(time.Millisecond)
		l.host.support.send(n.id, supportMessage{incarnation: l.incarnation, sentAt: uint64(l.env.Now()), duration: uint64(time.Minute)})
	}
	c.filter = func(from, _ shard.NodeID, _ *envelope) bool { return from != l.id }
	c.runFor(10 * time.Millisecond)
	c.isolate(l.id)
	return c.replacedWithoutConflict(l, 2500*time.Millisecond)
}

// healsWithoutElection ends a fault, and returns an error if there are more elections than before it.
func (c *cluster) healsWithoutElection(fault string, before uint64) error {
	c.heal()
	c.runFor(time.Second)
	if n := c.elections() - before; n != 0 {
		return fmt.Errorf("%s has caused %d elections", fault, n)
	}
	return nil
}

// cutLink fails one link for less than the duration of support.
func cutLink(t testing.TB) error {
	c := newActiveCluster(t, 323, 3, nil)
	l, a, _ := c.startSettled()
	before := c.elections()
	c.disconnect(l.id, a.id)
	a.host.PeerRefused(l.id)
	c.runFor(1700 * time.Millisecond)
	return c.healsWithoutElection("one broken link", before)
}

// networkFails fails all links. Those of the leader return last, after the election timeout.
func networkFails(t testing.TB) error {
	c := newActiveCluster(t, 324, 3, nil)
	l, a, b := c.startSettled()
	before := c.elections()
	c.isolate(l.id)
	c.disconnect(a.id, b.id)
	c.runFor(700 * time.Millisecond)
	c.heal()
	c.isolate(l.id)
	c.runFor(700 * time.Millisecond)
	return c.healsWithoutElection("an outage of the whole network", before)
}

// patientLeader loses both followers for less than the election timeout, and then for longer.
func patientLeader(t testing.TB) error {
	c := newActiveCluster(t, 325, 3, func(cfg *Config) { cfg.ElectionTimeout = 8 * time.Second })
	l, _, _ := c.startSettled()
	term := l.group(5).Term()
	c.isolate(l.id)
	l.propose(5, "k=w") // the group stays awake
	c.runFor(7 * time.Second)
	if l.group(5).Status().Lease {
		t.Error("the election timeout has extended the lease")
	}
	c.heal()
	c.runFor(2 * time.Second)
	if c.leader(5) != l || l.group(5).Term() != term {
		return errors.New("an outage below the election timeout has ended the term")
	}
	c.isolate(l.id)
	l.propose(5, "k=x")
	if !c.within(10*time.Second, func() bool { return !l.machine(5).leadership.Leading }) {
		t.Error("the leader has not stepped down after the election timeout")
	}
	return nil
}

// The first replica in turn may lack entries, and the followers may end their support in any order.
func TestSuccessorNeedsNoTick(t *testing.T) {
	for seed := range uint64(24) {
		c := newActiveCluster(t, 340+seed, 3, nil)
		l, a, b := c.startSettled()
		if behind := []*testNode{nil, a, b}[seed%3]; behind != nil {
			c.filter = func(_, to shard.NodeID, e *envelope) bool { return to != behind.id || e.msg.GetType() != raftpb.MsgApp }
			c.put(5, "k=w")
			c.filter = nil
		}
		l.crash()
		c.refuse(l)
		c.until("a follower gives the leader up", func() bool { return len(a.host.Unreachable())+len(b.host.Unreachable()) > 0 })
		if !c.within(30*time.Millisecond, func() bool { return c.leader(5) != nil }) {
			t.Errorf("seed %d: no leader 30 ms after the end of support", seed)
		}
	}
}

func TestUnreachableNodesAreReported(t *testing.T) {
	var reports [][]shard.NodeID
	c := newActiveCluster(t, 370, 3, func(cfg *Config) {
		if cfg.Node == 1 {
			cfg.OnUnreachable = func(nodes []shard.NodeID) { reports = append(reports, nodes) }
		}
	})
	c.startSettled()
	for _, outage := range []time.Duration{1200 * time.Millisecond, 5 * time.Second} {
		reports = nil
		c.isolate(3)
		c.runFor(outage)
		c.heal()
		c.runFor(200 * time.Millisecond)
		if want := [][]shard.NodeID{{3}, {}}; !slices.EqualFunc(reports, want, slices.Equal) {
			t.Errorf("an outage of %v: reports %v, want %v", outage, reports, want)
		}
		c.runFor(3 * time.Second)
	}
}

// A node that has been late keeps its leaders for the whole duration of the support, until it is punctual again.
func TestLateNodeGetsPatience(t *testing.T) {
	c := newActiveCluster(t, 371, 3, nil)
	l, a, _ := c.startSettled()
	before := c.elections()
	for _, pause := range []time.Duration{700 * time.Millisecond, 1400 * time.Millisecond, 1400 * time.Millisecond} {
		l.env.pause()
		c.runFor(pause)
		l.env.resume()
		c.runFor(2 * time.Second)
	}
	if n := c.elections() - before; n != 0 {
		t.Errorf("%d elections", n)
	}
	c.runFor(time.Minute)
	if g := a.host.support.granted[l.id]; g.leasedUntil-g.askedAt > 320*time.Millisecond {
		t.Errorf("a minute later the lease is %v", g.leasedUntil-g.askedAt)
	}
}

func TestCostOfRenewalsIsBounded(t *testing.T) {
	cputest.Long(t)
	for _, nodes := range []int{3, 13, 14, 38, 39} {
		c := newActiveCluster(t, 380, nodes, nil)
		c.active = false
		c.start()
		frames, end := 0, time.Duration(0)
		c.onSend = func(from *testNode, _ *envelope) {
			if from.id == 1 && c.env.Now() > end-2*time.Second && c.env.Now() <= end {
				frames++
			}
		}
		perSecond := func() int {
			frames, end = 0, c.env.Now()+3050*time.Millisecond
			c.runFor(4 * time.Second)
			return frames / 2
		}
		idle := perSecond()
		c.active = true
		extra := perSecond() - idle
		if idle > 4*nodes || extra > extraFramesPerSecondMax || (extra < nodes) != (nodes > 38) {
			t.Errorf("%d nodes: each sends %d frames per second when idle, and %d more when active", nodes, idle, extra)
		}
	}
}
