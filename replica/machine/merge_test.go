package machine

import (
	"reflect"
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// mergeFixture is shard 7 over [b, m) and shard 8 over [m, y), in one store. Left has split right off.
type mergeFixture struct {
	t           *testing.T
	left, right *fixture
	request     *shard.MergeCommand
}

// newMergeFixture calls before with the shard that is not split yet.
func newMergeFixture(t *testing.T, before func(*fixture)) *mergeFixture {
	left := newFixture(t, userState())
	t.Cleanup(left.close)
	left.m.Recent = mapCache{}
	before(left)
	child := left.must(operation(0, 2, shard.Command{Kind: shard.KindSplit, Key: key("m"), Child: 8, ConfVersion: 1, Mergeable: true})).Child
	left.batch.PutInitialReplica(1, child)
	left.end()
	right := &fixture{t: t, engine: left.engine, id: 8}
	right.load()
	return &mergeFixture{t: t, left: left, right: right, request: shard.NewMerge(&left.m.state.Descriptor, &child.Descriptor).Merge}
}

// do applies a command in a turn of its own, in the shard's epoch.
func (b *fixture) do(rev shard.Revision, c shard.Command) raftgroup.Result {
	defer b.end()
	return b.must(operation(rev, b.m.state.Descriptor.Epoch.Version, c))
}

func (f *mergeFixture) begin(newest shard.Revision) error {
	return f.left.do(0, shard.Command{Kind: shard.KindBeginMerge, Merge: f.request, Revision: newest}).Err
}

func (f *mergeFixture) freeze(newest shard.Revision) error {
	return f.right.do(0, shard.Command{Kind: shard.KindFreeze, Key: key("m"), Merge: f.request, Revision: newest}).Err
}

func (f *mergeFixture) commit() error {
	right := f.right.m.State()
	return f.left.do(0, shard.Command{Kind: shard.KindCommitMerge, Merge: &shard.MergeCommand{ID: f.request.ID, Right: right.Descriptor, Frozen: FrozenState(right)}}).Err
}

// expect fails the test unless the error contains a text, or is nil if that is empty.
func (f *mergeFixture) expect(err error, want string) {
	f.t.Helper()
	if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
		f.t.Fatalf("got %v, want %q", err, want)
	}
}

func (f *mergeFixture) merge() {
	f.t.Helper()
	f.expect(f.begin(0), "")
	f.expect(f.freeze(0), "")
	f.expect(f.commit(), "")
}

func nothingBefore(*fixture) {}

func TestCommitJoinsTheStates(t *testing.T) {
	f := newMergeFixture(t, nothingBefore)
	f.left.do(10, put("c", "1"))
	f.right.do(20, put("n", "22"))
	f.right.do(0, setGCThreshold(20))
	f.right.do(0, shard.Command{Kind: shard.KindFence, Key: key("n"), Transaction: &shard.Transaction{Attempt: attempt(5)}})
	f.expect(f.begin(30), "")
	f.expect(f.freeze(40), "")
	if left, right := f.left.m.state.LastRevision, f.right.m.state.LastRevision; left != 30 || right != 40 {
		t.Errorf("the last revisions are %d and %d", left, right)
	}
	f.expect(f.commit(), "")
	f.left.restart()
	got := *f.left.m.State()
	want := storage.ReplicaState{Applied: got.Applied, AppliedTerm: 1, LastRevision: 40, GCThreshold: 20, Versions: 2, Bytes: 7, Fence: attempt(5), Descriptor: userState().Descriptor}
	want.Descriptor.Epoch = shard.Epoch{Version: 4, ConfVersion: 3}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got  %+v\nwant %+v", got, want)
	}
	f.expect(f.left.do(35, put("n", "3")).Err, ErrStaleRevision.Error())
}

func TestFrozenStateNeverChanges(t *testing.T) {
	f := newMergeFixture(t, nothingBefore)
	f.right.do(20, put("n", "1"))
	f.expect(f.freeze(0), "")
	frozen := *f.right.m.State()
	for _, c := range []shard.Command{put("n", "2"), remove("n"), deleteRange("m", "y", 5), batch("+n", "o=1", ""), setGCThreshold(20), decide(1, true, batch("", "n=2", "")),
		{Kind: shard.KindFence, Key: key("n"), Transaction: &shard.Transaction{Attempt: attempt(5)}},
		{Kind: shard.KindSplit, Key: key("q"), Child: 9, ConfVersion: 2},
		{Kind: shard.KindBeginRestore, Key: key("n"), Restore: 1, Revision: 100}} {
		f.expect(f.right.do(30, c).Err, shard.ErrBusy.Error())
	}
	f.expect(f.right.do(0, prepare(1, batch("", "n=2", ""))).Err, shard.ErrConflict.Error())
	f.expect(f.freeze(50), "")
	if frozen.Applied = f.right.m.state.Applied; !reflect.DeepEqual(frozen, f.right.m.state) {
		t.Errorf("%+v became %+v", frozen, f.right.m.state)
	}
}

func TestMergeWaitsForTransactions(t *testing.T) {
	f := newMergeFixture(t, nothingBefore)
	f.left.do(10, put("c", "1"))
	f.left.do(0, prepare(1, batch("", "k=1", "")))
	f.expect(f.begin(0), "")

	f.expect(f.right.do(20, decide(2, true, batch("", "n=1", ""))).Err, "")
	f.expect(f.freeze(0), ReasonTransaction)
	f.right.do(0, forget(2))
	f.right.do(0, setGCThreshold(20))
	f.expect(f.freeze(0), "")

	f.expect(f.commit(), ReasonTransaction) // left's part may write at 11
	f.left.do(0, resolve(1, 11, true))
	f.left.do(21, put("c", "2"))
	f.left.do(0, prepare(3, batch("", "k=2", "")))
	f.expect(f.commit(), "")
	f.expect(f.left.do(22, put("k", "3")).Err, ErrBlocked.Error())
}

func TestNoMergeDuringASweep(t *testing.T) {
	f := newMergeFixture(t, nothingBefore)
	deleteAll := func(start, end string) shard.Command {
		return decide(1, true, shard.Command{Then: []shard.BatchOp{{Kind: shard.KindDeleteAll, Key: key(start), End: key(end)}}})
	}
	f.expect(f.left.do(10, deleteAll("c", "d")).Err, "")
	f.expect(f.right.do(11, deleteAll("n", "o")).Err, "")
	f.expect(f.begin(0), reasonSweep)
	f.expect(f.freeze(0), reasonSweep)
}

func TestNoMergeDuringARestore(t *testing.T) {
	begin := shard.Command{Kind: shard.KindBeginRestore, Key: key("c"), Restore: 1, Revision: 100}
	f := newMergeFixture(t, func(b *fixture) { b.do(0, begin) })
	f.expect(f.begin(101), reasonRestore)
	f.expect(f.freeze(101), reasonRestore)

	f = newMergeFixture(t, nothingBefore)
	f.expect(f.begin(0), "")
	f.expect(f.left.do(0, begin).Err, shard.ErrBusy.Error())
}

func TestTwoSharesInOneShard(t *testing.T) {
	f := newMergeFixture(t, nothingBefore)
	first, second := prepare(1, batch("", "k=1", "")), prepare(1, batch("", "n=1", ""))
	f.expect(f.left.do(0, first).Err, "")
	f.merge()
	f.expect(f.left.do(0, second).Err, shard.ErrSpansShards.Error())
	f.expect(f.left.do(0, first).Err, "")
}

// Left has written the key before the split, and right after it.
func TestSplitWriteMergeRead(t *testing.T) {
	f := newMergeFixture(t, func(b *fixture) { b.do(10, put("n", "1")) })
	f.right.do(20, put("n", "2"))
	f.merge()
	f.left.do(30, put("n", "3"))
	v := f.left.engine.NewView()
	defer v.Close()
	if row, _, err := v.Row(key("n"), shard.MaxRevision); err != nil || row.KeyMeta != (shard.KeyMeta{CreateRevision: 10, Version: 3}) {
		t.Errorf("after three puts: %+v, %v", row, err)
	}
}

func TestRetryAcrossMerge(t *testing.T) {
	f := newMergeFixture(t, nothingBefore)
	c := batch("-n", "n=1", "")
	c.Op = shard.OpID{Session: 5, Sequence: 1}
	first := describe(f.right.do(20, c))
	f.merge()
	if late := f.left.must(operation(30, 3, c)); late.Err == nil {
		t.Errorf("an attempt without the mark names left's former epoch, and gets %s", describe(late))
	}
	if again := describe(f.left.do(31, retry(c, 5))); again != first {
		t.Errorf("right has answered %q, and left answers %q", first, again)
	}
}

// The decision of a transaction leaves a marker beside its writes, if these lack the anchor. After the merge the next attempt is a plain batch.
func TestTransactionRepeatedAsBatch(t *testing.T) {
	f := newMergeFixture(t, nothingBefore)
	withOp := func(c shard.Command) shard.Command {
		c.Op = transactionOp(1)
		return c
	}
	own, other, whole := batch("+c", "c=1", ""), batch("", "", "n=1"), batch("+c", "c=1", "n=1")
	f.expect(f.right.do(0, prepare(1, other)).Err, "")
	f.expect(f.left.do(20, withOp(decide(1, true, own))).Err, "")
	f.right.do(0, shard.Command{Kind: shard.KindResolve, Key: key("n"), Revision: 20, Transaction: &shard.Transaction{Attempt: attempt(1)}})
	f.merge()
	if again := describe(f.left.do(31, retry(withOp(whole), 5))); again != "at 20 [ @20]" {
		t.Errorf("the second attempt gets %q", again)
	}
	f.expect(f.left.do(32, retry(withOp(batch("+c", "c=1", "n=2")), 5)).Err, errOperationIDReused.Error())
}
