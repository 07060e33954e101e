package driver

import (
	"encoding/binary"
	"slices"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/placement"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// setShardCounter makes the next shard's ID follow those in use.
func (w *cluster) setShardCounter() {
	w.kv.Put(append([]byte{shard.SystemKeyspace}, "id/shard"...), binary.BigEndian.AppendUint64(nil, uint64(len(w.shards))))
}

func TestASplitHappensOnce(t *testing.T) {
	w := newCluster(t, 3, 8)
	w.setShardCounter()
	d := w.newDriver()
	d.Start(1)
	w.until(10*time.Second, "up-replicated", w.upReplicated)
	s := w.shards[4]
	before := s.d
	s.bytes = 1 << 30
	s.splitKey = append(slices.Clone(before.Span.Start), 7)
	w.until(5*time.Second, "split", func() bool { return w.splits == 1 })
	w.env.Advance(5 * time.Second)
	child := w.shards[len(w.shards)-1].d
	if len(w.shards) != 10 || w.splits != 1 || child.ID != 10 || s.d.Epoch.Version != before.Epoch.Version+1 || string(child.Span.Start) != string(s.d.Span.End) {
		t.Fatalf("%d shards, %d splits: %+v and %+v", len(w.shards), w.splits, s.d, child)
	}
	if e := d.shards.byID[10]; e == nil || e.Leader == 0 {
		t.Fatal("the child is not known")
	}
	// While placement is paused nothing is split.
	d.Tune(func(t *Tuning) { t.Paused = true })
	w.shards[5].splitKey = append(slices.Clone(w.shards[5].d.Span.Start), 7)
	w.env.Advance(5 * time.Second)
	if w.splits != 1 {
		t.Fatal("split while placement is paused")
	}
}

// The child of a split counts with half of its parent's load until its leader has served for a
// while. Its rates begin at zero and would make leaders move.
func TestAChildHasHalfOfItsParentsLoad(t *testing.T) {
	w := newCluster(t, 3, 2)
	w.setShardCounter()
	d := w.newDriver()
	s := w.shards[1]
	s.load = placement.Load{Reads: 600, Writes: 400}
	d.Start(1)
	w.until(10*time.Second, "up-replicated", w.upReplicated)
	s.splitKey = append(slices.Clone(s.d.Span.Start), 7)
	w.until(5*time.Second, "split", func() bool { return w.splits == 1 })
	id := w.shards[len(w.shards)-1].d.ID
	for range 5 {
		w.env.Advance(time.Second)
		e := d.shards.byID[id]
		if e == nil || e.Leader == 0 || e.Load != (placement.Load{Reads: 300, Writes: 200}) {
			t.Fatalf("the child is known as %+v", e)
		}
	}
	w.shards[len(w.shards)-1].load = placement.Load{Reads: 900}
	w.env.Advance(2 * time.Minute)
	if l := d.shards.byID[id].Load; l.Reads < 890 || l.Writes > 10 {
		t.Fatalf("after two minutes its load is %+v", l)
	}
}

// An operation that names all nodes of a shard ends with its voters and its leader there, also if
// another driver takes over in the middle.
func TestAScatterReachesItsTargets(t *testing.T) {
	for restart := range 6 {
		w, d := startCluster(t, 4, 6, (*cluster).upReplicated)
		w.join(5)
		w.join(6)
		want := []shard.NodeID{6, 5, w.shards[3].d.Replicas[0].Node}
		var op catalog.Operation
		w.records.BeginOperation(catalog.Operation{Shard: 4, Nodes: want}, func(got catalog.Operation, err error) {
			if err != nil {
				t.Error(err)
			}
			op = got
		})
		w.until(time.Minute, "the operation recorded", func() bool { return op.ID != 0 })
		w.env.Advance(time.Duration(restart) * 300 * time.Millisecond)
		if restart > 0 {
			d.Stop(1)
			d = w.newDriver()
			d.Start(2)
		}
		w.until(time.Minute, "the operation over", func() bool { return w.operation(4).State != catalog.OperationRunning })
		s := w.shards[3]
		var at []shard.NodeID
		for _, r := range s.d.Replicas {
			if r.Role == shard.Voter {
				at = append(at, r.Node)
			}
		}
		slices.Sort(at)
		first := s.leader
		slices.Sort(want)
		if end := w.operation(4); end.State != catalog.OperationDone || end.ID != op.ID || !slices.Equal(at, want) || first != 6 {
			t.Fatalf("restart %d: operation %+v, voters on %v led by %d, want %v", restart, end, at, first, want)
		}
	}
}

// A move does not count as stuck while it waits for many others that were requested with it.
func TestManyMovesAreQueued(t *testing.T) {
	cputest.Long(t)
	const shards = 100
	w := newCluster(t, 3, shards)
	d := w.newDriver()
	d.Start(1)
	w.until(time.Minute, "up-replicated", w.upReplicated)
	w.snapshotTime = 4 * time.Second // two at a time: 200 s for all, more than relocationTimeout
	w.join(4)
	for id := shard.ID(2); id < 2+shards; id++ {
		w.move(id, 3, 4)
	}
	over := func() bool {
		for id := shard.ID(2); id < 2+shards; id++ {
			switch op := w.operation(id); op.State {
			case catalog.OperationDone:
			case catalog.OperationRunning:
				return false
			default:
				t.Fatalf("operation %d has %v: %s", op.ID, op.State, op.Reason)
			}
		}
		return true
	}
	w.until(10*time.Minute, "all operations over", over)
}

// A shard's load is a moving average, and ignores what a new leader reports at first.
func TestLoadIsAMovingAverage(t *testing.T) {
	e := &shardState{}
	report := func(node shard.NodeID, at time.Duration, writes float64) float64 {
		e.Leader = node // after a transfer by placement it is known before its first report
		e.updateLoad(node, &ReplicaReport{Load: placement.Load{Writes: writes}}, at)
		return e.Load.Writes
	}
	if got := report(1, time.Second, 100); got != 100 {
		t.Fatalf("the first report counts as %v", got)
	}
	if got := report(1, 2*time.Second, 1000); got < 101 || got > 200 {
		t.Fatalf("after one second the load is %v", got)
	}
	was := report(1, 60*time.Second, 1000)
	if was < 900 {
		t.Fatalf("after a minute the load is %v", was)
	}
	if got := report(2, 61*time.Second, 0); got != was {
		t.Fatalf("the report of a new leader counts: %v", got)
	}
	if got := report(2, 120*time.Second, 1000); got < was {
		t.Fatalf("%v after a minute with the new leader", got)
	}
}

func TestLimitsFollowSettings(t *testing.T) {
	w := newCluster(t, 1, 1)
	d := w.newDriver()
	d.tuning = Tuning{LowSpace: 70, FullSpace: 90, MovesMax: 3}
	if l := d.effectiveLimits(); l.LowSpace != 70 || l.FullSpace != 90 || l.MovesMax != 3 {
		t.Fatalf("%+v", l)
	}
}

// Nodes' disks and localities reach decisions and explanations.
func TestDisksAndLocalitiesReachPlacement(t *testing.T) {
	w := newCluster(t, 3, 6)
	w.localities = map[shard.NodeID]shard.Locality{4: "zone=b"}
	w.disks = map[shard.NodeID][2]uint64{1: {1000 << 30, 900 << 30}, 2: {1000 << 30, 900 << 30}, 3: {1000 << 30, 900 << 30}, 4: {1000 << 30, 30 << 30}}
	d := w.newDriver()
	d.Tune(func(t *Tuning) { t.Rebalance = true })
	d.Start(1)
	w.until(10*time.Second, "up-replicated", w.upReplicated)
	w.join(4)
	w.env.Advance(20 * time.Second)
	if _, all := w.replicasOn(4); all != 0 {
		t.Fatalf("%d replicas on a node with little space", all)
	}
	var lines []string
	d.Explain(0, 4, func(got []string) { lines = got })
	w.env.Advance(time.Second)
	if len(lines) < 2 || lines[0] != "node 4 has 3 % of its disk free; moves to it resume at 20 % free" || lines[1] != "its locality is zone=b" {
		t.Fatalf("%q", lines)
	}
	w.disks[4] = [2]uint64{1000 << 30, 900 << 30}
	w.until(time.Minute, "a replica of every shard in zone b", func() bool { voters, all := w.replicasOn(4); return voters == all && voters >= len(w.shards)-1 })
}

// With very many shards full polls become rarer. Nodes are still polled every second.
func TestFullPollsBecomeRarerWithManyShards(t *testing.T) {
	cputest.Long(t)
	w := newCluster(t, 1, 16_000)
	d := w.newDriver()
	d.Start(1)
	w.env.Advance(3 * time.Second)
	polls, reported := w.polls, w.reportedReplicas
	w.env.Advance(20 * time.Second)
	polls, reported = w.polls-polls, w.reportedReplicas-reported
	if polls < 18 || reported > 3*16_001 || reported < 2*16_001 {
		t.Fatalf("%d polls with %d replicas in 20 s", polls, reported)
	}
	if m := d.nodes.byID[1]; m.silence != 0 || !m.isLive(w.env.Now()) {
		t.Fatalf("%+v", m)
	}
	// So a node that stops is noticed as soon as ever.
	w.nodes[1] = false
	w.env.Advance(5 * time.Second)
	if m := d.nodes.byID[1]; m.isLive(w.env.Now()) {
		t.Fatalf("%+v", m)
	}
}

// With many shards, a poll for one that waits for its learner is enough for its next step.
func TestAShardDoesNotWaitForAFullPoll(t *testing.T) {
	w := newCluster(t, 3, 1100)
	w.newDriver().Start(1)
	w.until(20*time.Second, "up-replicated", w.upReplicated)
	w.join(4)
	w.env.Advance(5 * time.Second)
	w.move(7, w.shards[6].d.Replicas[0].Node, 4)
	began := func() bool { _, added := w.shards[6].d.ReplicaOn(4); return added }
	w.until(5*time.Second, "a learner", began)
	if took := w.until(5*time.Second, "a voter", func() bool { r, _ := w.shards[6].d.ReplicaOn(4); return r.Role == shard.Voter }); took > 500*time.Millisecond {
		t.Fatalf("the learner waited for %v", took)
	}
}

// A move does not count as stuck while the slow snapshots before its own arrive.
func TestMovesWaitForSlowSnapshots(t *testing.T) {
	const shards = 8
	w := newCluster(t, 3, shards)
	w.newDriver().Start(1)
	w.until(time.Minute, "up-replicated", w.upReplicated)
	w.snapshotTime = 50 * time.Second
	w.join(4)
	for id := shard.ID(2); id < 2+shards; id++ {
		w.move(id, 3, 4)
	}
	w.env.Advance(6 * time.Minute)
	for id := shard.ID(2); id < 2+shards; id++ {
		if op := w.operation(id); op.State != catalog.OperationDone {
			t.Errorf("operation %d has %v: %s", op.ID, op.State, op.Reason)
		}
	}
}
