package driver

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/placement"
	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
)

const coldTime = 20 * time.Second

var mergeTuning = Tuning{Rebalance: true, DeadAfter: time.Hour,
	Merging: placement.MergePolicy{Size: 32 << 20, After: coldTime, SplitSize: 256 << 20, SplitLoad: 2500}}

// newMergeCluster returns a cluster whose driver knows all shards. Each shard has voters on three nodes in a row, which begin
// one node later than those of the shard before it. The borders are mergeable unless prepare says otherwise.
func newMergeCluster(t *testing.T, nodes, users int, tuning Tuning, prepare func(*cluster)) (*cluster, *Driver) {
	w := newCluster(t, nodes, users)
	for i, s := range w.shards {
		s.d.Replicas, s.d.Mergeable = nil, i > 1
		for r := range (placement.Limits{}).VotersWanted(s.d.ID, nodes) {
			s.d.Replicas = append(s.d.Replicas, shard.Replica{ID: shard.ReplicaID(r + 1), Node: shard.NodeID((i+r)%nodes + 1), Role: shard.Voter})
			s.match[shard.ReplicaID(r+1)] = commitIndex
		}
		s.leader, s.d.NextReplica = s.d.Replicas[0].Node, shard.ReplicaID(len(s.d.Replicas)+1)
		w.record(s.d)
	}
	if prepare != nil {
		prepare(w)
	}
	d := withTuning(w.newDriver(), tuning)
	d.Start(1)
	w.env.Advance(time.Second)
	return w, d
}

func keepAll(w *cluster) {
	for _, s := range w.shards {
		s.d.Mergeable = false
	}
}

// userShards returns the number of user shards that have replicas.
func (w *cluster) userShards() (n int) {
	for _, s := range w.shards[1:] {
		if len(s.d.Replicas) > 0 {
			n++
		}
	}
	return n
}

// requestMerge records the operation that merges a shard into the one before it.
func (w *cluster) requestMerge(right shard.ID) {
	d := &w.shards[right-1].d
	w.records.BeginOperation(catalog.Operation{Shard: right, Merge: &catalog.Merge{Left: right - 1, Key: d.Span.Start, Epoch: d.Epoch}}, func(_ catalog.Operation, err error) {
		if err != nil {
			w.t.Error(err)
		}
	})
}

// awaitEnd returns the record of a shard's operation once it has ended.
func (w *cluster) awaitEnd(id shard.ID) (op catalog.Operation) {
	w.t.Helper()
	w.until(3*time.Minute, "the end of the operation", func() bool {
		w.env.Advance(100 * time.Millisecond)
		op = w.operation(id)
		return op.State > catalog.OperationRunning
	})
	return op
}

func (w *cluster) explain(d *Driver, id shard.ID) string {
	var text string
	d.Explain(id, 0, func(lines []string) { text = strings.Join(lines, "\n") })
	w.env.Advance(time.Millisecond)
	return text
}

// A row of empty shards waits for merge.after once, and not for each doubling. Disks that are low on space need that most.
func TestEmptyShardsBecomeOne(t *testing.T) {
	for _, c := range []struct {
		nodes, users int
		within       time.Duration
	}{{3, 100, coldTime / 2}, {5, 20, 2 * coldTime}} {
		w, _ := newMergeCluster(t, c.nodes, c.users, mergeTuning, func(w *cluster) { // no disk is fuller than another
			w.disks = map[shard.NodeID][2]uint64{}
			for n := range w.nodes { //order-free: all get the same
				w.disks[n] = [2]uint64{100 << 30, 10 << 30}
			}
		})
		if w.env.Advance(coldTime - 2*time.Second); w.merges > 0 {
			t.Fatalf("%d merges before the time", w.merges)
		}
		took := w.until(c.within, "one shard", func() bool { return w.merges == c.users-1 })
		t.Logf("%d shards on %d nodes: %v, %d changes of membership", c.users, c.nodes, took, w.changes)
		w.until(10*time.Second, "a clean directory", func() bool {
			return !slices.ContainsFunc(w.shards[2:], func(s *fakeShard) bool { return w.hasRecord(s.d) })
		})
		if d := &w.shards[1].d; !d.Span.Covers(shard.UserSpan()) || len(d.Replicas) != 3 || !w.hasRecord(*d) {
			t.Errorf("the last shard is %+v", d)
		}
	}
}

// KeptBoundaryStays, and all else that keeps two shards apart. placement explain names each reason.
func TestWhatIsNotMerged(t *testing.T) {
	tune := func(change func(*Tuning)) func(*cluster, *Driver) {
		return func(_ *cluster, d *Driver) { d.Tune(change) }
	}
	for says, prevent := range map[string]func(*cluster, *Driver){
		`the boundary at "\x80" is kept`:        func(w *cluster, _ *Driver) { keepAll(w) },
		"33.0 MiB, and the limit is 32.0":       func(w *cluster, _ *Driver) { w.shards[1].bytes, w.shards[2].bytes = 16<<20, 17<<20 },
		"per second, and the limit is 250":      func(w *cluster, _ *Driver) { w.shards[2].load.Reads = 2000 },
		"together their load counts as":         func(w *cluster, _ *Driver) { w.shards[2].load.ExtraReads = 2000 },
		"shard 3 is being restored":             func(w *cluster, _ *Driver) { w.shards[2].restoring = true },
		"on node 3, which has been unreachable": func(w *cluster, _ *Driver) { w.kill(3) },
		"not while node 3 is draining":          func(w *cluster, _ *Driver) { w.setNodeState(3, shard.Draining) },
		"moves to it resume at 20 % free":       func(w *cluster, _ *Driver) { w.disks = map[shard.NodeID][2]uint64{2: {100 << 30, 10 << 30}} },
		"placement.rebalance is false":          tune(func(t *Tuning) { t.Rebalance = false }),
		"not while placement is paused":         tune(func(t *Tuning) { t.Paused = true }),
		"while the cluster is a standby":        tune(func(t *Tuning) { t.Merging.Standby = true }),
		"the setting merge.size is 0":           tune(func(t *Tuning) { t.Merging.Size = 0 }),
		"are merged after 1h (setting merge":    tune(func(t *Tuning) { t.Merging.After = time.Hour }),
	} {
		w, d := newMergeCluster(t, 4, 2, mergeTuning, nil)
		prevent(w, d)
		w.env.Advance(2 * coldTime)
		for id, rule := range map[shard.ID]string{2: "merge with shard 3 after it: ", 3: "merge with shard 2 before it: "} {
			if _, why, _ := strings.Cut(w.explain(d, id), rule); w.merges > 0 || !strings.Contains(why, says) {
				t.Errorf("%d merges, and shard %d is explained by %q; want %q", w.merges, id, why, says)
			}
		}
	}
}

// NoPingPong: the halves of a split stay apart, and a load that comes and goes keeps them so.
func TestNoPingPong(t *testing.T) {
	const splitSize = 1 << 20
	w, d := newMergeCluster(t, 3, 2, mergeTuning, func(w *cluster) { w.shards[1].bytes, w.shards[2].bytes = splitSize/4, 1 })
	d.Tune(func(t *Tuning) { t.Merging.SplitSize = splitSize })
	if w.env.Advance(2 * coldTime); w.merges > 0 {
		t.Fatal("shards with more than a quarter of split.size were merged")
	}
	w.shards[1].bytes = 0
	d.Tune(func(t *Tuning) { t.Merging.SplitLoad, t.Merging.After = 1000, 6*coldTime })
	for range 3 {
		w.shards[2].load.Reads = 1000
		w.env.Advance(10 * time.Second)
		w.shards[2].load.Reads = 0
		w.env.Advance(5 * coldTime)
	}
	if w.merges > 0 {
		t.Fatal("shards were merged between two bursts of load")
	}
	w.until(4*coldTime, "merged after the last burst", func() bool { return w.merges == 1 })
}

func TestColdTimeBeginsAnew(t *testing.T) {
	for name, restart := range map[string]func(*cluster, *Driver){
		"with each driver": func(w *cluster, d *Driver) {
			w.env.Advance(coldTime / 2)
			d.Start(2)
		},
		"after an abort": func(w *cluster, _ *Driver) {
			w.abort = func() error { w.abort = nil; return errAborted }
			w.until(2*coldTime, "an abort", func() bool { return w.abort == nil })
		},
	} {
		w, d := newMergeCluster(t, 3, 2, mergeTuning, nil)
		restart(w, d)
		if took := w.until(2*coldTime, "merged", func() bool { return w.merges == 1 }); took < coldTime {
			t.Errorf("%s: merged after %v", name, took)
		}
	}
}

func TestOnlyAutomaticSplitsAreMergeable(t *testing.T) {
	w, _ := newMergeCluster(t, 3, 1, mergeTuning, func(w *cluster) {
		w.setShardCounter()
		r := catalog.InitialShardsRecord(2)
		w.kv.Put(r.Key, r.Value)
	})
	w.until(time.Minute, "the initial split", func() bool { return len(w.shards) == 3 })
	w.shards[1].splitKey = shard.UserKey([]byte("0"))
	w.until(time.Minute, "the split by size", func() bool { return len(w.shards) == 4 })
	if w.shards[2].d.Mergeable || !w.shards[3].d.Mergeable {
		t.Errorf("the children are %+v and %+v", w.shards[2].d, w.shards[3].d)
	}
}

var errAborted = &shard.NotReadyError{Reason: "a transaction has not ended"}

// The border is kept, the shards are on different nodes, and placement is paused.
func TestRequestedMerge(t *testing.T) {
	paused := mergeTuning
	paused.Paused = true
	moving := func(w *cluster) {
		w.until(10*time.Second, "a learner", func() bool { return hasLearner(&w.shards[1].d) })
	}
	for _, c := range []struct {
		name   string
		during func(*cluster, *Driver)
		fails  string // "": it is done
	}{
		{name: "alone", during: func(*cluster, *Driver) {}},
		{name: "another driver takes over", during: func(w *cluster, d *Driver) { moving(w); d.Start(2) }},
		{name: "another driver finds the old voter", during: func(w *cluster, d *Driver) {
			w.until(10*time.Second, "a joint configuration", w.shards[1].d.IsJoint)
			d.Start(2)
		}},
		{name: "another driver finds it done", during: func(w *cluster, d *Driver) {
			w.until(time.Minute, "merged", func() bool { return w.merges == 1 })
			d.Start(2)
		}},
		{name: "its answer is lost", during: func(w *cluster, _ *Driver) {
			w.drop = func() bool { return w.shards[1].d.CheckMerge(&w.shards[2].d) == nil }
		}},
		{name: "one attempt is aborted", during: func(w *cluster, _ *Driver) { w.abort = func() error { w.abort = nil; return errAborted } }},
		{name: "the left shard is moving", during: func(w *cluster, _ *Driver) { w.move(2, 2, 1) }},
		{name: "all attempts are aborted", during: func(w *cluster, _ *Driver) { w.abort = func() error { return errAborted } },
			fails: "6 attempts were aborted, and both shards are as they were; the last one: a transaction has not ended"},
		{name: "a node dies", during: func(w *cluster, _ *Driver) { moving(w); w.kill(5) }, fails: "has a replica on node 5, which has been unreachable"},
		{name: "the shards grow", during: func(w *cluster, _ *Driver) { moving(w); w.shards[2].bytes = 300 << 20 }, fails: "would be split again above 256 MiB"},
		{name: "the target drains", during: func(w *cluster, _ *Driver) {
			w.snapshotTime = 5 * time.Second
			moving(w)
			w.setNodeState(5, shard.Draining)
		},
			fails: "shard 2 could not be moved to the nodes of its neighbour: node 5 is draining"},
		{name: "a replica never catches up", during: func(w *cluster, _ *Driver) { w.shards[2].match[2] = 0 },
			fails: "no progress for 1m0s: waiting until the replica of shard 3 on node 4 has caught up"},
	} {
		t.Run(c.name, func(t *testing.T) {
			w, d := newMergeCluster(t, 5, 2, paused, func(w *cluster) { keepAll(w); w.shards[2].bytes = 100 << 20 })
			host := w.shards[2].d
			w.requestMerge(3)
			c.during(w, d)
			op := w.awaitEnd(3)
			if done := op.State == catalog.OperationDone; done != (c.fails == "") || done != (w.merges == 1) || !strings.Contains(op.Reason, c.fails) {
				t.Fatalf("%d merges, and the operation is %v: %s", w.merges, op.State, op.Reason)
			}
			for _, r := range host.Replicas {
				if _, stayed := w.shards[1].d.ReplicaOn(r.Node); w.merges == 1 && !stayed {
					t.Errorf("the larger shard has moved: %+v", w.shards[1].d)
				}
			}
		})
	}
}

// The admin service refuses the second one, unless both are recorded at the same moment.
func TestTwoRequestedMergesShareAShard(t *testing.T) {
	w, _ := newMergeCluster(t, 5, 3, mergeTuning, keepAll)
	w.requestMerge(3)
	w.requestMerge(4)
	if first, second := w.awaitEnd(3), w.awaitEnd(4); first.State != catalog.OperationDone || second.State != catalog.OperationDone || w.userShards() != 1 {
		t.Errorf("%d shards after %+v and %+v", w.userShards(), first, second)
	}
}

func TestCancelledMergeLeavesNoLearner(t *testing.T) {
	w, _ := newMergeCluster(t, 5, 2, mergeTuning, func(w *cluster) { keepAll(w); w.snapshotTime = 5 * time.Second })
	w.requestMerge(3)
	w.until(10*time.Second, "a learner", func() bool { return hasLearner(&w.shards[2].d) })
	w.records.EndOperation(3, w.operation(3).ID, catalog.OperationCancelled, "", 1, func(catalog.Operation, error) {})
	if w.env.Advance(20 * time.Second); w.merges > 0 || hasLearner(&w.shards[2].d) {
		t.Errorf("%d merges, and the right shard is %+v", w.merges, w.shards[2].d)
	}
}

// LateDirectoryRecord: the last update of an absorbed shard arrives after its record was removed. So does the report of an orphan.
// The record of a parent that is late proves nothing about its child.
func TestLateDirectoryRecord(t *testing.T) {
	var right, child shard.Descriptor
	w, _ := newMergeCluster(t, 3, 3, mergeTuning, func(w *cluster) {
		keepAll(w)
		right = w.shards[2].d
		w.shards[3].d.Epoch = shard.Epoch{Version: 9, ConfVersion: 9}
		child = w.shards[3].d
		w.record(child)
	})
	w.requestMerge(3)
	w.until(10*time.Second, "the record is removed", func() bool { return !w.hasRecord(right) })

	var refusal error
	w.records.UpdateDirectory(router.DirectoryRecord{Descriptor: right}, nil, func(_ []byte, err error) { refusal = err })
	if w.env.Advance(2 * cleaningPauseMax); !errors.Is(refusal, catalog.ErrAbsorbed) || w.hasRecord(right) {
		t.Errorf("a late update has ended with %v", refusal)
	}

	parent := w.shards[1].d
	parent.Span.End = child.Span.End
	w.record(parent)
	w.record(right) // an update that had read the directory before the merge
	w.until(cleaningPauseMax+2*time.Second, "the late record is removed", func() bool { return !w.hasRecord(right) })
	if !w.hasRecord(child) {
		t.Error("the record of a child was removed because of its parent's")
	}

	w.shards[2].d = right
	w.until(5*time.Second, "the orphans are erased", func() bool { return w.userShards() == 2 })
	if len(w.shards[1].d.Replicas) != 3 || len(w.shards[3].d.Replicas) != 3 {
		t.Error("another shard has lost replicas")
	}
}

func TestDirectoryIsNotReadWhileNothingChanges(t *testing.T) {
	w, _ := newMergeCluster(t, 3, 2, mergeTuning, func(w *cluster) { keepAll(w); w.recordsVersion = 1 })
	w.env.Advance(5 * time.Second)
	w.kv.BeforeApply = func(c *shard.Command) {
		if router.DirectorySpan().Contains(c.Start) {
			t.Error("the directory is read")
		}
	}
	w.env.Advance(2 * cleaningPauseMax)
}

// Left was recovered long before the merge, so its ConfVersion is far above right's. That gives up nothing.
func TestOrphansOfARecoveredShard(t *testing.T) {
	border := shard.UserKey([]byte("m"))
	frozen := shard.Descriptor{ID: 3, Span: shard.Span{Start: border, End: shard.UserSpan().End}, Epoch: shard.Epoch{Version: 2, ConfVersion: 5},
		Merge: shard.Merge{Phase: shard.MergeFrozen, ID: shard.MergeID{Left: 2, ConfVersion: 2 * shard.RecoveryJump}, Right: 3}}
	merged := shard.Descriptor{ID: 2, Span: shard.UserSpan(), Epoch: shard.Epoch{Version: 3, ConfVersion: 2*shard.RecoveryJump + 2}}
	if !provesOrphans(&merged, &frozen) {
		t.Error("the nodes of an ordinary orphan set their stores aside")
	}
	if merged.Epoch.ConfVersion += 2 * shard.RecoveryJump; provesOrphans(&merged, &frozen) {
		t.Error("a recovery after the freeze may have given right up, and no copy is kept")
	}
}
