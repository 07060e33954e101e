package raftgroup

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// mustRest checks that the loop has nothing to do between ticks: no group gets turns forever.
func (c *cluster) mustRest(when string) {
	c.t.Helper()
	now := c.env.Now()
	for range 100_000 {
		if !c.env.Step() || c.env.Now() > now+time.Second {
			return
		}
	}
	c.t.Fatalf("%s: 100,000 steps, and %v have passed", when, c.env.Now()-now)
}

// childBeforeSplit returns a node that lags behind the split of shard 5 at "m", and the replica
// of the child 6 that messages have created there. It has no state.
func childBeforeSplit(c *cluster) (far *testNode, r *Group) {
	c.t.Helper()
	c.mustAgree(5)
	l := c.waitLeader(5)
	far = c.node(l.id%3 + 1)
	c.filter = func(from, to shard.NodeID, e *envelope) bool {
		return to != far.id || e.shard != 5 || e.msg.GetType() != raftpb.MsgApp
	}
	c.split(5, "m", 6)
	c.until("the child has a replica there", func() bool { _, ok := far.host.Group(6); return ok })
	return far, far.group(6)
}

// A child removes its replica on a node that lags behind the split, at the moment at which the
// node applies the split.
func TestChildRemovedDuringSplit(t *testing.T) {
	c := clusterToSplit(t, 380, 3)
	far, r := childBeforeSplit(c)
	c.filter = nil
	// The replica learns of its removal at the end of the round that applies the split.
	c.until("the split is applied", func() bool {
		if s, ok, _ := far.engine.ReplicaState(6); ok && s.Applied == 10 && !r.removal.erased.Load() {
			r.removal.learn(r.replica + 100)
			return true
		}
		return false
	})
	c.mustRest("removed during the split")
	if !r.removal.erased.Load() {
		t.Error("it was not removed")
	}
	if held := far.holds(6); len(held) > 0 {
		t.Errorf("holds %v", held)
	}
	if n := far.rows(shard.Span{Start: testKey(5, "m"), End: testSpan(5).End}); n > 0 {
		t.Errorf("%d keys of the child are left", n)
	}
}

// The same, with a replica that has stopped for another reason.
func TestStoppedChildAtSplit(t *testing.T) {
	c := clusterToSplit(t, 381, 3)
	far, r := childBeforeSplit(c)
	failed := false
	r.RunOnTurn(func() { r.fail(errCorrupt); failed = true }, func(error) {})
	c.until("it fails", func() bool { return failed })
	c.filter = nil
	c.until("the split is applied", func() bool { _, ok, _ := far.engine.ReplicaState(6); return ok })
	c.mustRest("stopped before the split")
	far.sync()
	far.crash()
	far.start()
	c.mustAgree(5)
	c.mustAgree(6)
}

// A replica of a child that cannot be started stays away until the node starts again. Messages of
// other replicas create none without a state in its place.
func TestChildThatCannotStart(t *testing.T) {
	c := newCluster(t, 382, 3)
	fails := true
	c.config = func(cfg *Config) {
		if make := cfg.NewMachine; cfg.Node == 1 {
			cfg.NewMachine = func(g *Group, s *storage.ReplicaState) (Machine, error) {
				if g.Shard() == 6 && s != nil && fails {
					return nil, errCorrupt
				}
				return make(g, s)
			}
		}
	}
	c.filter = func(from, to shard.NodeID, e *envelope) bool { return e.shard != 6 || to != 1 }
	c.startAndPut()
	c.mustAgree(5)
	c.split(5, "m", 6)
	far := c.node(1)
	c.until("the split is applied", func() bool { _, ok, _ := far.engine.ReplicaState(6); return ok })
	c.filter = nil
	c.put(6, "z=w")
	c.runFor(5 * time.Second)
	if _, ok := far.host.Group(6); ok {
		t.Error("a replica was made")
	}
	fails = false
	far.sync()
	far.crash()
	far.start()
	c.mustAgree(5)
	c.mustAgree(6)
}

// Splits, membership changes, crashes and partitions at random.
func TestSplitsAtRandom(t *testing.T) {
	cputest.Long(t)
	for seed := range uint64(4) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { splitsAtRandom(t, seed) })
	}
}

// placeOf returns a key in the part of shard 5 that becomes shard sub if it is split off.
func placeOf(sub shard.ID, key string) []byte { return testKey(5, fmt.Sprintf("%02d%s", sub, key)) }

func splitsAtRandom(t *testing.T, seed uint64) {
	const low, high = 5, 20
	c := newCluster(t, 1000+seed, 5)
	rnd := rand.New(rand.NewPCG(seed, 7))
	c.config = func(cfg *Config) {
		cfg.Workers = 2
		if seed%2 == 0 {
			cfg.LogBytesMax = 2 << 10
		}
		if seed%3 == 0 {
			cfg.ElectionTicks = 15
		}
	}
	c.bootstrap(low, 1, 2, 3)
	c.snapshotDelay = time.Duration(rnd.IntN(300)) * time.Millisecond
	c.start()
	c.waitLeader(low)
	if seed%4 != 3 {
		c.lossPercent, c.duplicatePercent = 3, 5
	}
	type w struct {
		sub shard.ID
		key string
		o   *outcome
	}
	var writes []w
	led := func(covers func(d *shard.Descriptor) bool) (*testNode, shard.ID) {
		for id := shard.ID(low); id <= high; id++ {
			if l := c.leader(id); l != nil && covers(&l.machine(id).state.Descriptor) && l.machine(id).stopped == nil {
				return l, id
			}
		}
		return nil, 0
	}
	check := func() {
		for _, n := range c.nodes {
			if n.host == nil {
				continue
			}
			for id, m := range n.machines {
				if m.stopped != nil && !errors.Is(m.stopped, ErrRemoved) {
					t.Fatalf("node %d: shard %d stopped: %v", n.id, id, m.stopped)
				}
			}
			initializedSpans(&locatedT{TB: t, where: fmt.Sprintf("node %d", n.id)}, n.engine)
		}
	}
	down := map[shard.NodeID]bool{}
	for step := range 250 {
		switch p := rnd.IntN(100); {
		case p < 40:
			sub := shard.ID(low + rnd.IntN(high-low+1))
			key := fmt.Sprintf("k%d", step)
			at := placeOf(sub, key)
			if l, id := led(func(d *shard.Descriptor) bool { return d.Span.Contains(at) }); l != nil {
				writes = append(writes, w{sub, key, l.propose(id, fmt.Sprintf("%02d%s=%s", sub, key, strings.Repeat("v", 1+rnd.IntN(800))))})
			}
		case p < 52:
			for range 1 + rnd.IntN(3) {
				sub := shard.ID(low + rnd.IntN(high-low+1))
				at := placeOf(sub, "")
				if l, id := led(func(d *shard.Descriptor) bool { return d.Span.Contains(at) && !bytes.Equal(d.Span.Start, at) }); l != nil {
					l.propose(id, splitOp(&l.machine(id).state.Descriptor, fmt.Sprintf("%02d", sub), sub))
				}
			}
		case p < 75:
			id := shard.ID(low + rnd.IntN(high-low+1))
			l := c.leader(id)
			if l == nil {
				continue
			}
			m := l.machine(id)
			d := &m.state.Descriptor
			var changes []shard.Change
			var learner, voter *shard.Replica
			voters := 0
			for i := range d.Replicas {
				r := &d.Replicas[i]
				switch r.Role {
				case shard.Learner:
					learner = r
				case shard.Voter:
					voters++
					if voter == nil || rnd.IntN(2) == 0 {
						voter = r
					}
				}
			}
			switch {
			case d.IsJoint():
				changes = []shard.Change{{Kind: shard.LeaveJoint}}
			case learner != nil && rnd.IntN(2) == 0:
				changes = []shard.Change{{Kind: shard.Promote, Replica: learner.ID}, {Kind: shard.Demote, Replica: voter.ID}}
			case learner != nil:
				changes = []shard.Change{{Kind: shard.RemoveLearner, Replica: learner.ID}}
			default:
				node := shard.NodeID(1 + rnd.IntN(5))
				if _, on := d.ReplicaOn(node); on {
					continue
				}
				changes = []shard.Change{{Kind: shard.AddLearner, Replica: d.NextReplica, Node: node}}
			}
			l.group(id).ProposeMembership(m.leadership.Term, shard.MembershipChange{Shard: id, Epoch: d.Epoch, Changes: changes}, func(error) {})
		case p < 80:
			n := c.nodes[rnd.IntN(5)]
			if rnd.IntN(2) == 0 && len(down) == 0 {
				n.crash()
				down[n.id] = true
			} else {
				for id := range down {
					c.node(id).start()
				}
				clear(down)
			}
		case p < 84:
			c.isolate(shard.NodeID(1 + rnd.IntN(5)))
		case p < 90:
			c.heal()
		case p < 94:
			// One shard's appends do not reach one node.
			id, far := shard.ID(low+rnd.IntN(high-low+1)), shard.NodeID(1+rnd.IntN(5))
			c.filter = func(_, to shard.NodeID, e *envelope) bool {
				return to != far || e.shard != id || e.msg.GetType() != raftpb.MsgApp && e.msg.GetType() != raftpb.MsgSnap
			}
		case p < 97:
			c.filter = nil
		}
		for end := c.env.Now() + time.Duration(rnd.IntN(400))*time.Millisecond; c.env.Now() < end && c.env.Step(); {
			if rnd.IntN(10) == 0 {
				check()
			}
		}
		check()
	}
	c.filter, c.lossPercent = nil, 0
	c.heal()
	for id := range down {
		c.node(id).start()
	}
	// Each key is covered by one shard that has a leader, and all replicas agree.
	shards := 0
	c.until("all is covered and agrees", func() bool {
		check()
		at := testSpan(low).Start
		shards = 0
		for !bytes.Equal(at, testSpan(low).End) {
			l, id := led(func(d *shard.Descriptor) bool { return bytes.Equal(d.Span.Start, at) })
			if l == nil || !c.converged(id) {
				return false
			}
			shards++
			at = l.machine(id).state.Descriptor.Span.End
		}
		return true
	})
	at := testSpan(low).Start
	for !bytes.Equal(at, testSpan(low).End) {
		l, id := led(func(d *shard.Descriptor) bool { return bytes.Equal(d.Span.Start, at) })
		c.mustAgree(id)
		m := l.machine(id)
		at = m.state.Descriptor.Span.End
	}
	acked := 0
	for _, x := range writes {
		if !x.o.done() || x.o.err != nil || x.o.res.Err != nil {
			continue
		}
		acked++
		k := placeOf(x.sub, x.key)
		l, id := led(func(d *shard.Descriptor) bool { return d.Span.Contains(k) })
		v := l.engine.NewView()
		_, _, found, err := v.Get(k, shard.MaxRevision)
		if !found || err != nil {
			t.Errorf("acknowledged write %s of %d is lost in shard %d: %v", x.key, x.sub, id, err)
		}
		v.Close()
	}
	c.runFor(30 * time.Second)
	check()
	for _, n := range c.nodes {
		v := n.engine.NewView()
		for sub := shard.ID(low); sub <= high; sub++ {
			at := placeOf(sub, "")
			_, id := led(func(d *shard.Descriptor) bool { return d.Span.Contains(at) })
			l := c.leader(id)
			_, member := l.machine(id).state.Descriptor.ReplicaOn(n.id)
			rows, _, _ := v.Scan(storage.ScanOptions{Span: shard.Span{Start: at, End: placeOf(sub+1, "")}, At: shard.MaxRevision, RowsMax: 1})
			if !member && len(rows) > 0 {
				t.Errorf("node %d has data of %d, shard %d, and is not a member", n.id, sub, id)
			}
		}
		v.Close()
	}
	created := uint64(0)
	for _, n := range c.nodes {
		created += uint64(n.host.stats.childrenCreated.Load())
	}
	t.Logf("%d shards, %d acked, %d snapshots, %d replicas of children created", shards, acked, c.snapshotsSent, created)
}
