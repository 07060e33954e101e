package sim

import (
	"testing"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/replica/machine"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// testLog passes operations to a checker as if replicas applied them.
type testLog struct {
	checker *Checker
	index   uint64
}

func newTestLog() *testLog {
	trace := NewTrace(nil)
	return &testLog{checker: NewChecker(NewLoop(1, trace), trace)}
}

// apply passes an operation with the revision of its header and the result of the state machine.
func (l *testLog) apply(seq uint64, c shard.Command, rev shard.Revision, retry bool, res raftgroup.Result) *testLog {
	l.index++
	return l.applyElsewhere(seq, c, rev, retry, res)
}

// applyElsewhere passes the result of another replica for the previous operation.
func (l *testLog) applyElsewhere(seq uint64, c shard.Command, rev shard.Revision, retry bool, res raftgroup.Result) *testLog {
	c.Op, c.Retry = shard.OpID{Session: 7, Sequence: seq}, retry
	o := &observedMachine{Machine: &wholeMachine{}, checker: l.checker, node: "n1", shard: 2, currentOps: 1}
	l.checker.checkOperation(o, raftgroup.Position{Index: l.index, Term: 1}, &machine.Header{Revision: rev, EpochVersion: 1}, &c, &res)
	return l
}

func resultAt(rev shard.Revision) raftgroup.Result { return raftgroup.Result{Revision: rev} }

func detailedResult(res shard.Result) raftgroup.Result {
	return raftgroup.Result{Revision: res.Revision, Detail: &res}
}

// gotVersion returns the result of a get of a key that was created at revision 1.
func gotVersion(value string, rev shard.Revision, version uint64) shard.Result {
	res := gotRow(value, rev)
	res.KeyMeta = shard.KeyMeta{CreateRevision: 1, Version: version}
	return res
}

func userKey(key string) []byte { return shard.UserKey([]byte(key)) }

func TestWriteLogVerdicts(t *testing.T) {
	a, b := string(userKey("a")), string(userKey("b"))
	putA := func(value string) shard.Command {
		return shard.Command{Kind: shard.KindPut, Key: userKey("a"), Value: []byte(value)}
	}
	delA := shard.Command{Kind: shard.KindDelete, Key: userKey("a")}
	swapA := batch(compares(ifValue(a, "1")), ops(toPut(a, "2"), toGet(b)), ops(toGet(a)))
	ranged := shard.Command{Kind: shard.KindDeleteRange, Start: userKey("a"), End: userKey("c"), Limit: 1}
	undetermined := raftgroup.Result{Err: shard.ErrUndetermined}
	for _, c := range []struct {
		name string
		l    *testLog
		want string
	}{
		{"writes", newTestLog().apply(1, putA("1"), 1, false, resultAt(1)).apply(2, delA, 2, false, resultAt(2)), ""},
		{"a write that is not its log's", newTestLog().apply(1, putA("1"), 1, false, resultAt(2)), "revision is 2, not 1"},
		{"a retry finds the first attempt", newTestLog().apply(1, putA("1"), 1, false, resultAt(1)).apply(1, putA("1"), 2, true, resultAt(1)), ""},
		{"a retry does not find it", newTestLog().apply(1, putA("1"), 1, false, resultAt(1)).apply(1, putA("1"), 2, true, resultAt(2)), "took effect twice"},
		{"a late first attempt", newTestLog().apply(1, putA("1"), 1, true, resultAt(1)).apply(1, putA("1"), 2, false, resultAt(2)), "took effect twice"},
		{"a retry finds what is not there", newTestLog().apply(1, putA("1"), 5, true, resultAt(2)), "revision is 2, not 5"},
		{"a retry is refused", newTestLog().apply(1, putA("1"), 1, false, resultAt(1)).apply(1, putA("1"), 2, true, undetermined), ""},
		{"a first attempt is refused as if it were one", newTestLog().apply(1, putA("1"), 2, false, undetermined), "undetermined when it was applied"},
		{"a revision that is not larger", newTestLog().apply(1, putA("1"), 3, false, resultAt(3)).apply(2, putA("2"), 2, false, resultAt(2)), "comes after revision 3"},
		{"a revision twice", newTestLog().apply(1, putA("1"), 3, false, resultAt(3)).apply(2, putA("2"), 3, false, resultAt(3)), "two writes have one revision"},
		{"replicas answer alike", newTestLog().apply(1, ranged, 3, false, detailedResult(shard.Result{})).applyElsewhere(1, ranged, 3, false, detailedResult(shard.Result{})), ""},
		{"replicas differ", newTestLog().apply(1, ranged, 3, false, detailedResult(shard.Result{})).applyElsewhere(1, ranged, 3, false, detailedResult(shard.Result{Count: 1})), "on another replica"},
		{"a compare-and-swap", newTestLog().apply(1, putA("1"), 1, false, resultAt(1)).apply(2, swapA, 2, false, detailedResult(held(2, wroteRow(2), gotRow("", 0)))), ""},
		{"a compare-and-swap without a result", newTestLog().apply(1, putA("1"), 1, false, resultAt(1)).apply(2, swapA, 2, false, resultAt(2)), "has no result"},
		{"a compare-and-swap of something else", newTestLog().apply(1, putA("9"), 1, false, resultAt(1)).apply(2, swapA, 2, false, detailedResult(held(2, wroteRow(2), gotRow("", 0)))), "revision is 2, not 0"},
		{"a compare-and-swap that sees its own write", newTestLog().apply(1, putA("9"), 1, false, resultAt(1)).apply(2, swapA, 2, false, detailedResult(notHeld(0, gotRow("2", 2)))), "result 0"},
		{"a compare-and-swap again", newTestLog().apply(1, putA("1"), 1, false, resultAt(1)).apply(2, swapA, 2, false, detailedResult(held(2, wroteRow(2), gotRow("", 0)))).
			apply(2, swapA, 3, true, detailedResult(held(2, wroteRow(2), gotRow("", 0)))), ""},
		{"a compare-and-swap again, without look-up", newTestLog().apply(1, putA("1"), 1, false, resultAt(1)).apply(2, swapA, 2, false, detailedResult(held(2, wroteRow(2), gotRow("", 0)))).
			apply(2, swapA, 3, true, detailedResult(notHeld(0, gotRow("2", 2)))), "took effect twice"},
		{"a compare-and-swap again, answered as of now", newTestLog().apply(1, putA("1"), 1, false, resultAt(1)).apply(2, swapA, 2, false, detailedResult(held(2, wroteRow(2), gotRow("", 0)))).
			apply(3, shard.Command{Kind: shard.KindPut, Key: userKey("b"), Value: []byte("5")}, 3, false, resultAt(3)).
			apply(2, swapA, 4, true, detailedResult(held(2, wroteRow(2), gotRow("5", 3)))), "another result than the first"},
		{"a compare-and-swap that does nothing, again", newTestLog().apply(1, putA("9"), 1, false, resultAt(1)).apply(2, swapA, 2, true, detailedResult(notHeld(0, gotVersion("9", 1, 1)))).
			apply(3, putA("1"), 3, false, resultAt(3)).apply(2, swapA, 4, true, detailedResult(notHeld(0, gotVersion("9", 1, 1)))), ""},
		{"a compare-and-swap that does nothing, and later something", newTestLog().apply(1, putA("9"), 1, false, resultAt(1)).apply(2, swapA, 2, true, detailedResult(notHeld(0, gotVersion("9", 1, 1)))).
			apply(3, putA("1"), 3, false, resultAt(3)).apply(2, swapA, 4, true, detailedResult(held(4, wroteRow(4), gotRow("", 0)))), "after a marked attempt changed nothing"},
		{"a compare-and-swap that does nothing, and then sees something else", newTestLog().apply(1, putA("9"), 1, false, resultAt(1)).apply(2, swapA, 2, true, detailedResult(notHeld(0, gotVersion("9", 1, 1)))).
			apply(3, putA("8"), 3, false, resultAt(3)).apply(2, swapA, 4, true, detailedResult(notHeld(0, gotRow("8", 3)))), "another result than the first"},
		{"one that was no retry did nothing, and then something", newTestLog().apply(1, putA("9"), 1, false, resultAt(1)).apply(2, swapA, 2, false, detailedResult(notHeld(0, gotVersion("9", 1, 1)))).
			apply(3, putA("1"), 3, false, resultAt(3)).apply(2, swapA, 4, true, detailedResult(held(4, wroteRow(4), gotRow("", 0)))), ""},
		{"readers do not see the marker", newTestLog().apply(1, putA("9"), 1, false, resultAt(1)).apply(2, swapA, 2, true, detailedResult(notHeld(0, gotVersion("9", 1, 1)))).
			apply(3, swapA, 3, false, detailedResult(notHeld(0, gotVersion("9", 1, 1)))), ""},
		{"a write at the marker's revision", newTestLog().apply(1, putA("9"), 1, false, resultAt(1)).apply(2, swapA, 2, true, detailedResult(notHeld(0, gotVersion("9", 1, 1)))).
			apply(3, putA("1"), 2, false, resultAt(2)), "two writes have one revision"},
		{"a range", newTestLog().apply(1, putA("1"), 1, false, resultAt(1)).apply(2, ranged, 2, false, detailedResult(shard.Result{Revision: 2, Count: 1})), ""},
		{"a range that stops early", newTestLog().apply(1, putA("1"), 1, false, resultAt(1)).apply(2, shard.Command{Kind: shard.KindPut, Key: userKey("b")}, 2, false, resultAt(2)).
			apply(3, ranged, 3, false, detailedResult(shard.Result{Revision: 3, Count: 1})), "is left"},
		{"a range that goes on", newTestLog().apply(1, putA("1"), 1, false, resultAt(1)).apply(2, shard.Command{Kind: shard.KindPut, Key: userKey("b")}, 2, false, resultAt(2)).
			apply(3, ranged, 3, false, detailedResult(shard.Result{Revision: 3, Count: 1, Resume: userKey("a\x00")})), ""},
		{"a range that counts a tombstone", newTestLog().apply(1, putA("1"), 1, false, resultAt(1)).apply(2, delA, 2, false, resultAt(2)).
			apply(3, ranged, 3, false, detailedResult(shard.Result{Revision: 3, Count: 1})), "revision is 3, not 0"},
	} {
		t.Run(c.name, func(t *testing.T) { verdict(t, c.l.checker.Err(), c.want) })
	}
}

// TestCheckAnswers compares what clients were told with what the logs say.
func TestCheckAnswers(t *testing.T) {
	a := string(userKey("a"))
	swapA := batch(compares(ifValue(a, "1")), ops(toPut(a, "2")), ops(toGet(a)))
	log := func() *testLog {
		return newTestLog().apply(1, shard.Command{Kind: shard.KindPut, Key: userKey("a"), Value: []byte("1")}, 1, false, resultAt(1)).
			apply(2, swapA, 4, false, detailedResult(held(4, wroteRow(4)))).
			apply(3, batch(compares(ifAbsent(a)), ops(toPut(a, "7")), ops(toGet(a))), 5, false, detailedResult(notHeld(0, gotVersion("2", 4, 2))))
	}
	absent := batch(compares(ifAbsent(a)), ops(toPut(a, "7")), ops(toGet(a)))
	absentOfTwo := batch(compares(ifAbsent(a), ifAbsent(a+"x")), ops(toPut(a, "7")), ops(toGet(a)))
	failedAt := func(at shard.Revision, got shard.Result) shard.Result {
		return shard.Result{ReadAt: at, Results: []shard.Result{got}}
	}
	for _, c := range []struct {
		name string
		h    *History
		want string
	}{
		{"as logged", addMultiOp(historyOf(put(a, "1", 1, 1, 2)), swapA, held(4, wroteRow(4)), 3, 4, done), ""},
		{"an unknown outcome", addMultiOp(historyOf(withOutcome(put(a, "1", 0, 1, 2), undetermined)), swapA, shard.Result{}, 3, 4, undetermined), ""},
		{"a put of another revision", historyOf(put(a, "1", 2, 1, 2)), "revision of another write"},
		{"a put in no log", historyOf(put(a, "8", 2, 1, 2)), "in no log"},
		{"a refused put in the log", historyOf(withOutcome(put(a, "1", 0, 1, 2), refused)), "refused took effect"},
		{"a batch of another revision", addMultiOp(historyOf(), swapA, held(3, wroteRow(3)), 3, 4, done), "got another result"},
		{"a batch that took effect and was answered as if not", addMultiOp(historyOf(), swapA, notHeld(0, gotVersion("2", 4, 2)), 3, 4, done), "got another result"},
		{"a refused batch in the log", addMultiOp(historyOf(), swapA, shard.Result{}, 3, 4, refused), "refused took effect"},
		{"a batch in no log", addMultiOp(historyOf(), batch(nil, ops(toPut(a, "9")), nil), held(9, wroteRow(9)), 3, 4, done), "in no log"},
		{"an idle batch", addMultiOp(historyOf(), absent, notHeld(0, gotVersion("2", 4, 2)), 3, 4, done), ""},
		{"an idle batch, answered from elsewhere", addMultiOp(historyOf(), absentOfTwo, notHeld(0, gotRow("1", 1)), 3, 4, done), "none of the 1"},
		{"a guarded write, answered as a read", addMultiOp(historyOf(), absent, failedAt(3, gotVersion("1", 1, 1)), 3, 4, done), ""},
		{"a guarded write, answered from an older revision", addMultiOp(historyOf(), absent, failedAt(4, gotVersion("1", 1, 1)), 3, 4, done), "contradicts the logs"},
		{"a read at a revision", addRead(addRead(historyOf(), 3, a, "1", 1, 1, 2), 4, a, "2", 4, 1, 2), ""},
		{"a read below what came later", addRead(historyOf(), 4, a, "1", 1, 1, 2), "contradicts the logs"},
		{"a read at a revision of a key that has none yet", addRead(historyOf(), 3, a+"x", "", 0, 1, 2), ""},
		{"an allocation of a write's revision", historyOf(Op{Kind: shard.KindAllocate, Revision: 3, Count: 2, Outcome: done}), "was allocated and"},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := log().checker
			w.checkAnswers(c.h)
			verdict(t, w.Err(), c.want)
		})
	}
}

// A GC threshold never decreases and never exceeds the last revision. A read at or above every GC
// threshold is not refused as compacted.
func TestGCThresholdVerdicts(t *testing.T) {
	for _, c := range []struct {
		name string
		run  func(o *observedMachine, w *Workload)
		want string
	}{
		{"rises", func(o *observedMachine, w *Workload) { o.checkGCThreshold(3, 0); o.checkGCThreshold(5, 0) }, ""},
		{"falls", func(o *observedMachine, w *Workload) { o.checkGCThreshold(5, 0); o.checkGCThreshold(3, 0) },
			"goes from 5 to 3"},
		{"is above what was written", func(o *observedMachine, w *Workload) { o.checkGCThreshold(9, 0) },
			"goes from 0 to 9"},
		{"reaches the compacted revision", func(o *observedMachine, w *Workload) { o.checkGCThreshold(6, 0) },
			"not below the compacted"},
		{"refuses below", func(o *observedMachine, w *Workload) {
			o.checkGCThreshold(5, 0)
			w.checkRefusedRead(4, shard.ErrCompacted)
		}, ""},
		{"refuses its own revision", func(o *observedMachine, w *Workload) {
			o.checkGCThreshold(5, 0)
			w.checkRefusedRead(5, shard.ErrCompacted)
		}, "no GC threshold is above"},
		{"is not known to those who refuse", func(o *observedMachine, w *Workload) { w.checkRefusedRead(4, shard.ErrCompacted) }, "no GC threshold is above"},
		{"of the future", func(o *observedMachine, w *Workload) { w.checkRefusedRead(4, shard.ErrFutureRevision) }, "as a future one"},
		{"unavailable", func(o *observedMachine, w *Workload) { w.checkRefusedRead(4, shard.ErrUnavailable) }, ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			l := newTestLog()
			l.checker.compaction.record.Compacted = 6
			c.run(&observedMachine{checker: l.checker, node: "n1", shard: 2, lastRevision: 8}, &Workload{cluster: &Cluster{checker: l.checker}})
			verdict(t, l.checker.Err(), c.want)
		})
	}
}

// A client resumes a delete-range in the next shard where the log says that this shard is done.
func TestDeleteRangeResumesInNextShard(t *testing.T) {
	c := &MultiOp{Command: shard.Command{Kind: shard.KindDeleteRange, Start: userKey("a"), End: userKey("z")}}
	for _, v := range []struct {
		logged []byte // end of the logged range
		resume []byte
		want   bool
	}{{userKey("m"), userKey("m"), true}, {userKey("m"), nil, false}, {userKey("m"), userKey("n"), false}, {userKey("z"), nil, true}, {userKey("z"), userKey("m"), false}} {
		c.Result.Resume = v.resume
		if got := c.matches(&loggedResult{end: v.logged}); got != v.want {
			t.Errorf("done up to %q, resumed at %q: %v, want %v", v.logged, v.resume, got, v.want)
		}
	}
}

// wholeMachine is the state machine of a shard that covers all user keys.
type wholeMachine struct{ raftgroup.Machine }

func (*wholeMachine) Descriptor() *shard.Descriptor {
	d := userShard(2, 1, "", "")
	return &d
}

// corruptMachine reports corrupt data at one index.
type corruptMachine struct {
	wholeMachine
	at uint64
}

func (m *corruptMachine) Apply(_ *storage.Batch, at raftgroup.Position, _ []byte) (raftgroup.Result, error) {
	if at.Index == m.at {
		return raftgroup.Result{}, storage.ErrDamaged
	}
	return resultAt(shard.Revision(at.Index)), nil
}

func (*corruptMachine) EndApply(*storage.Batch, raftgroup.Position) {}

// A replica with corrupt data stops before the entry. Earlier entries of the same round are
// applied.
func TestFailedEntryIsNotApplied(t *testing.T) {
	w := newTestLog().checker
	w.corruptNode, w.versions.active = "n1", clusterversion.Newest
	o := &observedMachine{Machine: &corruptMachine{at: 12}, checker: w, host: &Node{binary: clusterversion.Newest}, node: "n1", shard: 2}
	for i := uint64(11); i <= 12; i++ {
		op := shard.AppendCommand(machine.AppendHeader(nil, machine.Header{Revision: shard.Revision(i), EpochVersion: 1}),
			&shard.Command{Kind: shard.KindPut, Key: userKey("a"), Value: []byte("1"), Op: shard.OpID{Session: 7, Sequence: i}})
		_, _ = o.Apply(nil, raftgroup.Position{Index: i, Term: 1}, op)
	}
	o.EndApply(nil, raftgroup.Position{Index: 11, Term: 1})
	if w.Err() != nil || w.corruptionsFound != 1 {
		t.Errorf("found out %d times: %v", w.corruptionsFound, w.Err())
	}
	if e := w.logEntry(o, raftgroup.Position{Index: 12, Term: 1}); e.full {
		t.Error("the entry counts as whole, and others may not apply it")
	}
}
