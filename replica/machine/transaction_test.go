package machine

import (
	"testing"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// attempt returns the ID of an attempt. Its transaction has operation number a + 100.
func attempt(a uint64) shard.AttemptID { return shard.AttemptID{Counter: a, Node: 1, Incarnation: 1} }

func transactionOp(a uint64) shard.OpID { return shard.OpID{Session: 5, Sequence: a + 100} }

func prepare(a uint64, c shard.Command) shard.Command {
	t := &shard.Transaction{Attempt: attempt(a), Age: attempt(a), Anchor: key("z"), Op: transactionOp(a), StartRevision: c.StartRevision, Retry: c.Retry}
	return shard.Command{Kind: shard.KindPrepare, Compares: c.Compares, Then: c.Then, Else: c.Else, Transaction: t}
}

func decide(a uint64, held bool, c shard.Command) shard.Command {
	c.Kind = shard.KindDecide
	c.Transaction = &shard.Transaction{Attempt: attempt(a), Age: attempt(a), Held: held, Parts: [][]byte{key("z")}}
	return c
}

func resolve(a uint64, rev shard.Revision, held bool) shard.Command {
	return shard.Command{Kind: shard.KindResolve, Key: key("k"), Revision: rev, Transaction: &shard.Transaction{Attempt: attempt(a), Held: held}}
}

func fence(a uint64) shard.Command {
	return shard.Command{Kind: shard.KindFence, Key: key("k"), Transaction: &shard.Transaction{Attempt: attempt(a)}}
}

func forget(a uint64) shard.Command {
	return shard.Command{Kind: shard.KindForget, Transaction: &shard.Transaction{Attempt: attempt(a)}}
}

func setGCThreshold(rev shard.Revision) shard.Command {
	return shard.Command{Kind: shard.KindSetGCThreshold, Revision: rev}
}

const (
	blocked = "*errors.errorString: a transaction holds a key of the operation"
	fenced  = "*errors.errorString: the attempt of the transaction is over"
	written = "at 0 holds [ @9223372036854775807]" // a prepare of one write
)

var stale = "*errors.errorString: " + ErrStaleRevision.Error()

func carriedOut(rev string) string {
	return "*shard.CarriedOutError: an earlier attempt was carried out at revision " + rev
}

// A part blocks what could write its keys or read what it may write, in either list, until it is resolved.
func TestPartBlocksUntilItIsResolved(t *testing.T) {
	runSteps(t, []step{
		{5, 1, batch("", "c=1 d=1 e=1 f=1", ""), "at 5 holds [ @5] [ @5] [ @5] [ @5]"},
		{0, 2, prepare(2, batch("c=1", "d=2 -e..g ?d", "h=2 ?c")), "at 0 holds [ @9223372036854775807] [ @9223372036854775807 count 2] [2 @9223372036854775807] [ @9223372036854775807] [1 @5]"},
		{0, 2, prepare(2, batch("c=1", "d=2 -e..g ?d", "h=2 ?c")), "at 0 holds [ @9223372036854775807] [ @9223372036854775807 count 2] [2 @9223372036854775807] [ @9223372036854775807] [1 @5]"},
		{6, 3, put("c", "2"), blocked}, // was read
		{6, 3, put("d", "2"), blocked},
		{6, 3, remove("ff"), blocked}, // in a range that is deleted
		{6, 3, put("h", "2"), blocked},
		{6, 3, batch("", "?h i=1", ""), blocked},
		{6, 3, batch("i=9", "", "x=1 -b..d"), blocked},
		{6, 3, deleteRange("g", "i", 5), blocked},
		{6, 3, batch("c=1", "i=1 ?c", ""), "at 6 holds [ @6] [1 @5]"}, // reads what was read
		{0, 4, prepare(4, batch("", "?c", "")), "at 0 holds [1 @5]"},
		{0, 4, prepare(5, batch("", "d=3", "")), blocked},
		{0, 2, resolve(2, 7, true), "at 0"},
		{10, 6, put("c", "2"), blocked}, // by the other part
		{0, 4, resolve(4, 0, true), "at 0"},
		{13, 6, put("c", "2"), "at 13"},
	}, func(t *testing.T, b *fixture) {
		expect(t, b, "c=2@13 d=2@7 i=1@6", 13, 4+1+3+1)
		if s := b.m.State(); len(s.Parts) != 0 {
			t.Errorf("%d parts", len(s.Parts))
		}
	})
}

// The writes of a part are at the revision of the decision, also if the shard's last revision has passed it.
func TestResolveBelowLastRevision(t *testing.T) {
	runSteps(t, []step{
		{0, 1, prepare(1, batch("", "c=1", "")), written},
		{9, 2, put("x", "9"), "at 9"},
		{0, 1, resolve(1, 7, true), "at 0"},
		{0, 1, resolve(1, 7, true), "at 0"}, // once more, with nothing left to do
		{8, 3, put("c", "late"), stale},
	}, func(t *testing.T, b *fixture) { expect(t, b, "c=1@7 x=9@9", 9, 2) })
}

// After the end of a part nothing is written below the decision's revision.
func TestResolveAboveLastRevision(t *testing.T) {
	runSteps(t, []step{
		{5, 1, put("x", "5"), "at 5"},
		{0, 2, prepare(2, batch("", "c=1", "")), written},
		{0, 2, resolve(2, 7, true), "at 0"},
		{6, 3, put("c", "late"), stale},
		{6, 3, put("x", "late"), stale},
	}, func(t *testing.T, b *fixture) { expect(t, b, "c=1@7 x=5@5", 7, 2) })
}

// A write whose revision was allocated before that of the decision must not slip in below what the
// transaction has read.
func TestAllocatedBeforeResolveOfReads(t *testing.T) {
	runSteps(t, []step{
		{5, 1, put("c", "1"), "at 5"},
		{0, 2, prepare(2, batch("", "?c", "")), "at 0 holds [1 @5]"},
		{6, 3, put("c", "2"), blocked},
		{0, 2, resolve(2, 7, true), "at 0"},
		{6, 3, put("c", "2"), stale},
	}, func(t *testing.T, b *fixture) { expect(t, b, "c=1@5", 7, 1) })
}

// A late copy of a prepare leaves a part again. The decision, which may still be there, has written already,
// and others have written and read since.
func TestLatePrepareAfterResolve(t *testing.T) {
	c := prepare(1, batch("", "c=1 -d..f", ""))
	runSteps(t, []step{
		{5, 2, put("d", "1"), "at 5"},
		{0, 1, c, "at 0 holds [ @9223372036854775807] [ @9223372036854775807 count 1]"},
		{0, 1, resolve(1, 7, true), "at 0"},
		{8, 3, batch("", "-c e=2", ""), "at 8 holds [ @8] [ @8]"},
		{0, 1, c, "at 0 holds [ @9223372036854775807] [ @9223372036854775807 count 1]"},
		{0, 1, resolve(1, 7, true), "at 0"},
	}, func(t *testing.T, b *fixture) {
		expect(t, b, "e=2@8", 8, 1+2+2)
		if s := b.m.State(); len(s.Parts) != 0 {
			t.Errorf("%d parts", len(s.Parts))
		}
	})
}

// The list that the decision has chosen is carried out, or none.
func TestPartIsResolvedOtherwise(t *testing.T) {
	runSteps(t, []step{
		{0, 1, prepare(1, batch("+c", "c=1", "d=1")), "at 0 [ @9223372036854775807] [ @9223372036854775807]"},
		{0, 2, prepare(2, batch("", "e=1", "f=1")), "at 0 holds [ @9223372036854775807] [ @9223372036854775807]"},
		{0, 1, resolve(1, 4, false), "at 0"},
		{0, 2, resolve(2, 0, false), "at 0"},
	}, func(t *testing.T, b *fixture) { expect(t, b, "d=1@4", 4, 1) })
}

// The shard of the anchor decides by its own compares and those of the others. It keeps the decision until
// no shard has a part.
func TestDecide(t *testing.T) {
	runSteps(t, []step{
		{5, 1, put("c", "1"), "at 5"},
		{6, 101, decide(1, true, batch("c=1", "c=2 ?c", "c=no")), "at 6 holds [ @9223372036854775807] [2 @9223372036854775807]"},
		{7, 102, decide(2, false, batch("c=2", "c=no", "?c")), "at 7 [2 @6]"}, // a compare elsewhere
		{8, 103, decide(3, true, batch("c=no", "c=no", "?c")), "at 8 [2 @6]"},
		{0, 0, fence(2), "at 7"},
		{0, 0, forget(2), "at 0"},
		{9, 106, decide(6, true, batch("", "c=3", "")), "at 9 holds [ @9223372036854775807]"},
		{9, 107, decide(7, true, batch("", "c=4", "")), stale},
		{0, 8, prepare(8, batch("", "c=8", "")), written},
		{10, 107, decide(7, true, batch("", "c=4", "")), blocked},
		{10, 107, decide(7, true, batch("c..d@10", "d=4", "")), blocked},
		{10, 107, decide(7, true, batch("e..f@10", "d=4", "")), "*errors.errorString: " + shard.ErrFutureRevision.Error()},
		{0, 8, resolve(8, 0, true), "at 0"},
	}, func(t *testing.T, b *fixture) {
		expect(t, b, "c=3@9", 9, 1+1+1+1+1) // with a marker of each that wrote nothing
		s := b.m.State()
		if len(s.Decisions) != 3 || s.Decisions[0].Revision != 6 || !s.Decisions[0].Held || string(s.Decisions[0].Parts[0]) != string(key("z")) {
			t.Errorf("%+v", s)
		}
	})
}

// Who asks for a decision gets it. If there is none, there never will be.
func TestLateDecideAfterFence(t *testing.T) {
	runSteps(t, []step{
		{6, 101, decide(1, true, batch("", "c=1", "")), "at 6 holds [ @9223372036854775807]"},
		{0, 0, fence(1), "at 6 holds"},
		{0, 0, fence(5), "at 0"},
		{7, 105, decide(5, true, batch("", "c=late", "")), fenced},
		{7, 104, decide(4, true, batch("", "c=late", "")), fenced},
		{0, 0, fence(1), "at 6 holds"},
		{7, 106, decide(6, true, batch("", "d=1", "")), "at 7 holds [ @9223372036854775807]"},
	}, func(t *testing.T, b *fixture) {
		expect(t, b, "c=1@6 d=1@7", 7, 2)
		if s := b.m.State(); s.Fence != attempt(5) {
			t.Errorf("%+v", s)
		}
	})
}

// A transaction that writes nothing in the anchor's shard is decided at a revision of its own. A later attempt
// finds it there.
func TestDecidedWithNothingToWrite(t *testing.T) {
	runSteps(t, []step{
		{5, 1, put("c", "1"), "at 5"},
		{7, 102, decide(2, false, batch("", "c=no", "?c")), "at 7 [1 @5]"},
		{6, 3, put("c", "late"), stale},
		{8, 102, decide(3, true, retry(batch("", "c=no", "?c"), 4)), carriedOut("7")},
	}, func(t *testing.T, b *fixture) {
		expect(t, b, "c=1@5", 7, 1+1)
		if s := b.m.State(); len(s.Decisions) != 1 {
			t.Errorf("%+v", s)
		}
	})
}

// A marked transaction finds an earlier attempt in any shard that it may write, also one from before a split,
// which was an entry of its own.
func TestBatchRepeatedAsTransaction(t *testing.T) {
	runSteps(t, []step{
		{5, 101, batch("", "c=1 d=1", ""), "at 5 holds [ @5] [ @5]"},
		{0, 1, prepare(1, retry(batch("", "d=1", "e=1"), 4)), carriedOut("5")},
		{7, 101, decide(1, true, retry(batch("", "c=1", ""), 4)), carriedOut("5")},
		{0, 3, prepare(3, retry(batch("", "d=1", "e=1"), 4)), "at 0 holds [ @9223372036854775807] [ @9223372036854775807]"},
		{0, 3, setGCThreshold(5), "at 0"},
		{0, 4, prepare(4, retry(batch("", "h=1", ""), 4)), tooOld},
		{7, 104, decide(4, true, retry(batch("", "h=1", ""), 4)), tooOld},
	}, func(t *testing.T, b *fixture) { expect(t, b, "c=1@5 d=1@5", 5, 2) })
}

// An operation that writes nothing may leave a marker. It waits for the part whose key it names, because the
// marker would hide the part's version.
func TestMarkerBesideAPart(t *testing.T) {
	c := retry(batch("c=no", "d=3", "?c"), 4)
	runSteps(t, []step{
		{5, 1, put("c", "1"), "at 5"},
		{0, 2, prepare(2, batch("", "d=2", "")), written},
		{8, 3, c, blocked},
		{0, 2, resolve(2, 7, true), "at 0"},
		{9, 3, c, "at 0 [1 @5]"},
	}, func(t *testing.T, b *fixture) { expect(t, b, "c=1@5 d=2@7", 9, 1+1+1) })
}

// The GC threshold does not pass a part.
func TestGCThresholdWaitsForParts(t *testing.T) {
	runSteps(t, []step{
		{5, 1, put("c", "1"), "at 5"},
		{0, 2, prepare(2, batch("", "c=2", "")), written},
		{9, 3, put("x", "9"), "at 9"},
		{0, 0, setGCThreshold(9), "at 0"},
	}, func(t *testing.T, b *fixture) {
		if s := b.m.State(); s.GCThreshold != 5 || s.LastFinalRevision() != 5 {
			t.Errorf("GC threshold %d, final up to %d", s.GCThreshold, s.LastFinalRevision())
		}
		b.must(operation(0, 2, resolve(2, 7, true)))
		b.must(operation(0, 2, setGCThreshold(9)))
		b.end()
		if s := b.m.State(); s.GCThreshold != 9 {
			t.Errorf("GC threshold %d without a part", s.GCThreshold)
		}
	})
}

// A prepare that is repeated after the GC threshold has passed what a compare asks for gets the first answer.
func TestRepeatedPrepareAfterGC(t *testing.T) {
	c := prepare(1, batch("c..d@6", "e=1", "f=1"))
	const changed = "at 0 [ @9223372036854775807] [ @9223372036854775807]"
	runSteps(t, []step{
		{5, 1, put("c", "1"), "at 5"},
		{7, 2, remove("c"), "at 7"}, // after the transaction has read at 6
		{0, 3, c, changed},
		{0, 5, setGCThreshold(7), "at 0"},
		{0, 3, c, changed},
	}, nil)
}

// splitNow tries to split the fixture's shard, and returns the child's state.
func (b *fixture) splitNow() (*storage.ReplicaState, error) {
	res := b.must(operation(0, 2, shard.Command{Kind: shard.KindSplit, Key: key("m"), Child: 9, ConfVersion: 1}))
	return res.Child, res.Err
}

// A shard with parts or decisions is not split.
func TestSplitWaitsForParts(t *testing.T) {
	for _, c := range []struct{ begin, end []byte }{
		{operation(0, 2, prepare(1, batch("", "c=1", ""))), operation(0, 2, resolve(1, 0, true))},
		{versioned(5, 101, decide(1, true, batch("", "c=1", ""))), operation(0, 2, forget(1))},
	} {
		b := newFixture(t, userState())
		b.must(c.begin)
		if child, refusal := b.splitNow(); refusal == nil {
			t.Errorf("%+v was split off amid a transaction", child)
		}
		b.must(c.end)
		if _, refusal := b.splitNow(); refusal != nil {
			t.Error(refusal)
		}
		b.end()
		b.close()
	}
}

// The child refuses a late decision, as its parent would.
func TestFenceSurvivesSplit(t *testing.T) {
	b := newFixture(t, userState())
	defer b.close()
	b.must(operation(0, 2, fence(7)))
	child, refusal := b.splitNow()
	b.end()
	if refusal != nil {
		t.Fatal(refusal)
	}
	c := newFixture(t, child)
	defer c.close()
	late := decide(7, true, batch("", "p=late", ""))
	late.Op = transactionOp(7)
	if got := describe(c.must(operation(9, child.Descriptor.Epoch.Version, late))); got != fenced {
		t.Error(got)
	}
	c.end()
}

// A later attempt would not find a decision at its start revision or below.
func TestDecisionIsAboveTheStartRevision(t *testing.T) {
	c := batch("", "c=1", "")
	c.Retry, c.StartRevision = true, 7
	runSteps(t, []step{
		{7, 101, decide(1, true, c), "*shard.InvalidError: " + errStartRevision.Error()},
		{8, 101, decide(1, true, c), "at 8 holds [ @9223372036854775807]"},
	}, func(t *testing.T, b *fixture) { expect(t, b, "c=1@8", 8, 1) })
}
