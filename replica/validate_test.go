package replica

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/shard"
)

// reader returns a batch that gets some keys, and puts c, which shard 7 has.
func reader(sequence uint64, keys ...string) shard.Command {
	c := puts(sequence, "1", "c")
	for _, key := range keys {
		c.Then = append(c.Then, shard.BatchOp{Kind: shard.KindGet, Key: []byte("\x02" + key)})
	}
	return c
}

// newValidationTest has the key g at revision 1. Revision 2 is allocated, so only a confirmed leader knows its state.
func newValidationTest(t *testing.T) *transactionTest {
	h := newTransactionTest(t)
	h.write(h.groups[1], "\x02g", "old")
	h.revisions.Allocate(1, func(shard.Revision, error) {})
	return h
}

// expectRead lets a reader end, and checks its first get and how its other shards were asked.
func (h *transactionTest) expectRead(a *answer, value string, validated, refused uint64) {
	h.t.Helper()
	h.settleAll(time.Second)
	if p := a.response(h.t); p.Err != nil || string(p.Result.Results[1].Value) != value {
		h.t.Errorf("want %q: %+v", value, p)
	}
	if s := h.store.Stats(); s.Validations != validated || s.ValidationsRefused != refused {
		h.t.Errorf("%d validations and %d refused, want %d and %d", s.Validations, s.ValidationsRefused, validated, refused)
	}
	h.checkIdle()
}

func TestShardThatIsOnlyReadGetsNoEntry(t *testing.T) {
	for name, x := range map[string]struct {
		otherwise string // a key that the failure branch writes
		entries   [3]uint64
	}{
		"one shard is written":          {"d", [3]uint64{1, 0, 0}},
		"the failure branch has a part": {"o", [3]uint64{2, 0, 2}},
	} {
		t.Run(name, func(t *testing.T) {
			h := newValidationTest(t)
			var entries [3]uint64
			for i, g := range h.groups {
				entries[i] = -g.index
			}
			c := reader(1, "g", "n")
			c.Else = puts(0, "2", x.otherwise).Then
			h.expectRead(h.send(target(7), c), "old", 1, 0)
			for i, g := range h.groups {
				entries[i] += g.index
			}
			if entries != x.entries {
				t.Errorf("the shards have got %v entries", entries)
			}
			h.expectContent("c=1 g=old ")
		})
	}
}

func TestNothingIsValidatedBesideOldOrDistantNodes(t *testing.T) {
	old, distant := newTransactionTestAt(t, clusterversion.V15), newTransactionTest(t)
	distant.store.cfg.RoundTrip.Set(5 * time.Millisecond)
	for _, h := range []*transactionTest{old, distant} {
		h.write(h.groups[1], "\x02g", "old")
		h.expectRead(h.send(target(7), reader(1, "g")), "old", 0, 0)
	}
}

func TestValidationMeetsWritesOfItsKeysOnly(t *testing.T) {
	for name, x := range map[string]struct {
		rival              func(*transactionTest)
		value              string
		validated, refused uint64
	}{
		"a put":               {func(h *transactionTest) { h.send(target(8), put("\x02g", "new")) }, "new", 0, 1},
		"a batch":             {func(h *transactionTest) { h.send(target(8), puts(9, "new", "h", "g")) }, "new", 0, 1},
		"a range delete":      {func(h *transactionTest) { h.send(target(8), deleteRange("\x02f", "\x02h", 9)) }, "", 0, 1},
		"a part":              {func(h *transactionTest) { h.leavePart(h.groups[1], 50, "n", "g") }, "old", 0, 1},
		"another key":         {func(h *transactionTest) { h.send(target(8), put("\x02h", "new")) }, "old", 1, 0},
		"a batch of others":   {func(h *transactionTest) { h.send(target(8), puts(9, "new", "h", "i")) }, "old", 1, 0},
		"another key's part":  {func(h *transactionTest) { h.leavePart(h.groups[1], 50, "n", "h") }, "old", 1, 0},
		"a batch that gets g": {func(h *transactionTest) { h.send(target(8), putsIfAbsent(9, "g", "h")) }, "old", 1, 0},
	} {
		t.Run(name, func(t *testing.T) {
			h := newValidationTest(t)
			x.rival(h)
			h.env.Drain()
			a := h.send(target(7), reader(1, "g"))
			h.env.Drain()
			h.expectRead(a, x.value, x.validated, x.refused)
		})
	}
}

// Each of two transactions writes what the other one expects to be absent.
func TestValidationsAllowNoWriteSkew(t *testing.T) {
	h := newValidationTest(t)
	a, b := h.send(target(7), putsIfAbsent(1, "n", "c")), h.send(target(9), putsIfAbsent(2, "c", "n"))
	h.settleAll(time.Second)
	if p, q := a.response(t), b.response(t); p.Err != nil || q.Err != nil || p.Result.Found == q.Result.Found {
		t.Errorf("%+v and %+v", p, q)
	}
}

func TestWideRangeIsLeftToAPrepare(t *testing.T) {
	for _, x := range []struct {
		keys               int
		want               error
		validated, refused uint64
	}{
		{validatedKeysMax, nil, 2, 0},
		{validatedKeysMax + 1, nil, 0, 1}, // the second transaction does not try
		{shard.DeleteRangeVersionsMax + 1, shard.ErrRangeTooWide, 0, 1},
	} {
		h := newTransactionTest(t)
		h.putOldKeys(x.keys, false) // in the first shard
		h.write(h.groups[1], "\x02g", "old")
		for sequence := range uint64(2) {
			c := puts(1+sequence, "1", "g")
			c.Compares = []shard.Compare{{Kind: shard.CompareUnchanged, Key: []byte("\x02b"), End: []byte("\x02f"), Revision: 1}}
			a := h.send(target(8), c)
			h.settleAll(lateTimeMin / 4)
			if err := a.response(t).Err; !errors.Is(err, x.want) {
				t.Errorf("%d keys: %v", x.keys, err)
			}
		}
		if s := h.store.Stats(); s.Validations != x.validated || s.ValidationsRefused != x.refused {
			t.Errorf("%d keys: %d validations, and %d refused", x.keys, s.Validations, s.ValidationsRefused)
		}
	}
}

// The resolves of other transactions overtake the decision during each validation.
func TestDecisionThatIsStaleTwiceIsPrepared(t *testing.T) {
	h := newValidationTest(t)
	anchor := h.groups[0]
	a := h.send(target(7), reader(1, "g"))
	for attempt := range uint64(2) {
		h.env.Drain()
		h.leavePart(anchor, 50+attempt, "n", "d")
		h.revisions.Allocate(1, func(revision shard.Revision, _ error) { anchor.addToLog(t, 0, resolvePart(50+attempt, "d", revision)) })
		h.settle(10*time.Millisecond, h.groups[1])
		anchor.apply(t)
	}
	h.expectRead(a, "old", 2, 1)
}

// The decision may read what the put writes, and does not hold up the writes that follow it in other shards.
func TestReadWaitsForTheWritesAheadOfADecision(t *testing.T) {
	h := newValidationTest(t)
	h.send(target(7), put("\x02b", "first"))
	a := h.send(target(7), reader(1, "g", "d"))
	h.send(target(7), put("\x02d", "ahead"))
	h.env.Drain()
	h.groups[0].apply(t)
	h.env.Drain()
	later := h.readLatest(get("\x02d"))
	later.pending(t)
	h.expectRead(a, "old", 1, 0)
	if !later.response(t).Result.Found {
		t.Error("the read has missed the put")
	}
}

// While shard 8 does not answer, the writes of the same batch and the reads of other keys go on.
func TestWhatWaitsForAValidation(t *testing.T) {
	h := newValidationTest(t)
	anchor := h.groups[0]
	h.send(target(7), put("\x02b", "first"))
	a, beside := h.send(target(7), reader(1, "g")), h.send(target(7), put("\x02d", "beside"))
	h.env.Drain()
	h.settle(10*time.Millisecond, anchor)
	at := func(key string) shard.Command {
		return shard.Command{Kind: shard.KindGet, Key: []byte(key), Revision: h.revisions.next}
	}
	var waiting, passing []*answer
	for _, c := range []shard.Command{get("\x02c"), at("\x02c"), scan("\x02b", "\x02d")} {
		waiting = append(waiting, h.send(target(7), c))
	}
	for _, c := range []shard.Command{get("\x02e"), at("\x02e"), scan("\x02e", "\x02f")} {
		passing = append(passing, h.send(target(7), c))
	}
	h.settle(10*time.Millisecond, anchor)
	for _, x := range append(passing, beside) {
		if err := x.response(t).Err; err != nil {
			t.Error(err)
		}
	}
	for _, x := range append(waiting, a) {
		x.pending(t)
	}
	h.expectRead(a, "old", 1, 0)
	for _, x := range waiting {
		if res := x.response(t).Result; !res.Found && len(res.Rows) != 2 {
			t.Errorf("a read misses the decision: %+v", res)
		}
	}
}

func TestNextBatchOverlapsTheDecisions(t *testing.T) {
	h := newValidationTest(t)
	a := h.send(target(7), reader(1, "g"))
	h.settle(10*time.Millisecond, h.groups[1])
	h.send(target(7), put("\x02d", "next"))
	h.env.Drain()
	if n := len(h.groups[0].proposals); n != 2 {
		t.Errorf("%d proposals", n)
	}
	h.expectRead(a, "old", 1, 0)
}

func TestReadDoesNotWaitForTheRevisionOfADecision(t *testing.T) {
	for key, refused := range map[string]uint64{"\x02c": 1, "\x02d": 0} {
		h := newValidationTest(t)
		h.revisions.held = true
		a := h.send(target(7), reader(1, "g"))
		h.env.Drain()
		if p := h.readLatest(get(key)).response(t); p.Err != nil || p.Result.Found {
			t.Errorf("%+v", p)
		}
		h.revisions.held = false
		h.revisions.release(t)
		h.expectRead(a, "old", 1-refused, refused)
	}
}

func TestValidationConfirmsTheOracle(t *testing.T) {
	for name, x := range map[string]struct {
		confirm func(meta *fakeGroup)
		refused uint64
	}{
		"it leads":       {func(meta *fakeGroup) { meta.confirm(nil) }, 0},
		"it is deposed":  {func(meta *fakeGroup) { meta.confirm(&shard.NotLeaderError{}) }, 1},
		"it leads again": {func(meta *fakeGroup) { meta.lead(term + 2); meta.confirm(nil) }, 1},
		"it is cut off":  {func(*fakeGroup) {}, 1},
	} {
		h := newValidationTest(t)
		_, meta := h.addShard(shard.MetaID, "\x01", "\x02")
		a := h.send(target(7), reader(1, "g"))
		h.settleAll(10 * time.Millisecond)
		if a.times > 0 {
			t.Fatalf("%s: the transaction has not waited for the oracle's confirmation", name)
		}
		x.confirm(meta)
		h.expectRead(a, "old", 1-x.refused, x.refused)
	}
}

func TestLateShardIsPreparedUntilItAnswers(t *testing.T) {
	h := newValidationTest(t)
	others := slices.Delete(slices.Clone(h.groups), 1, 2)
	a := h.send(target(7), reader(1, "g"))
	h.settle(2*lateTimeMin, others...)
	b, beside := h.send(target(7), reader(2, "g")), h.send(target(7), put("\x02d", "beside"))
	h.settle(10*time.Millisecond, others...)
	if err := beside.response(t).Err; err != nil {
		t.Error(err)
	}
	h.expectRead(a, "old", 0, 1)
	h.expectRead(b, "old", 0, 1)
	h.expectRead(h.send(target(7), reader(3, "g")), "old", 1, 1)
}
