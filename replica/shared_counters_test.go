package replica

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/shard"
)

// transfer moves an amount from c in shard 7 to g in shard 8.
func transfer(sequence uint64, amount int64) shard.Command {
	return shard.Command{Kind: shard.KindBatch, Op: shard.OpID{Session: 1, Sequence: sequence}, Then: []shard.BatchOp{
		{Kind: shard.KindAdd, Key: []byte("\x02c"), Delta: -amount}, {Kind: shard.KindAdd, Key: []byte("\x02g"), Delta: amount}}}
}

// transferAtOnce returns the results of some transfers of 1, in the order of their revisions.
func (h *transactionTest) transferAtOnce(n int) (results []shard.Result) {
	h.t.Helper()
	var answers []*answer
	for i := range n {
		answers = append(answers, h.send(target(7), transfer(uint64(1+i), 1)))
	}
	h.settleAll(2 * time.Second)
	for _, a := range answers {
		if err := a.response(h.t).Err; err != nil {
			h.t.Fatal(err)
		}
		results = append(results, a.Result)
	}
	slices.SortFunc(results, func(a, b shard.Result) int { return int(a.Revision) - int(b.Revision) })
	h.checkIdle()
	if left := len(h.store.transactions.counters.attempts); left > 0 {
		h.t.Errorf("%d counters are still busy", left)
	}
	return results
}

func TestTransfersShareEntriesAndGetTheirSums(t *testing.T) {
	const transfers = 16
	for version, shares := range map[clusterversion.Version]bool{clusterversion.V15: false, clusterversion.Newest: true} {
		h := newTransactionTestAt(t, version)
		before := h.entries()
		for i, res := range h.transferAtOnce(transfers) {
			if got, want := fmt.Sprintf("%s %s", res.Results[0].Value, res.Results[1].Value), fmt.Sprint(-i-1, i+1); got != want {
				t.Errorf("version %d: the sums are %s, want %s", version, got, want)
			}
		}
		if entries := h.entries() - before; (entries < transfers) != shares {
			t.Errorf("version %d: %d entries", version, entries)
		}
		h.expectContent("c=-16 g=16 ")
	}
}

func TestCounterNearAnOverflowIsNotShared(t *testing.T) {
	h := newTransactionTest(t)
	h.write(h.groups[1], "\x02g", fmt.Sprint(int64(math.MaxInt64-3)))
	failed := 0
	for _, res := range h.transferAtOnce(8) {
		if shard.FailedAdd(res.Results) >= 0 {
			failed++
		}
	}
	if failed != 5 {
		t.Errorf("%d adds have failed", failed)
	}
	h.expectContent(fmt.Sprintf("c=-3 g=%d ", int64(math.MaxInt64)))
}

// sharedPart returns the prepare of a dead attempt that adds to some keys.
func sharedPart(attempt uint64, anchor string, keys ...string) shard.Command {
	a := deadAttempt(attempt)
	c := shard.Command{Kind: shard.KindPrepare, Transaction: &shard.Transaction{Attempt: a, Age: a,
		Anchor: []byte("\x02" + anchor), SharesCounters: true, Op: shard.OpID{Session: 9, Sequence: attempt}}}
	for _, key := range keys {
		c.Then = append(c.Then, shard.BatchOp{Kind: shard.KindAdd, Key: []byte("\x02" + key), Delta: int64(attempt)})
	}
	return c
}

func (h *transactionTest) sendAsNode(c shard.Command) error {
	h.t.Helper()
	a, q := new(answer), request(target(8), c)
	h.store.ExecuteTrusted(q, a.to(h.t, q.ID))
	h.env.Drain()
	h.groups[1].applyAll(h.t)
	return a.response(h.t).Err
}

func TestWhichPartsShareCounters(t *testing.T) {
	unshared := sharedPart(2, "c", "g")
	unshared.Transaction.SharesCounters = false
	for name, x := range map[string]struct {
		prepare shard.Command
		want    error
	}{
		"the same":              {sharedPart(2, "c", "g", "h"), nil},
		"another anchor":        {sharedPart(2, "d", "g", "h"), shard.ErrConflict},
		"another first counter": {sharedPart(2, "c", "h", "g"), shard.ErrConflict},
		"one that needs a sum":  {unshared, shard.ErrConflict},
	} {
		h := newTransactionTest(t)
		if err := h.sendAsNode(sharedPart(1, "c", "g", "h")); err != nil {
			t.Fatal(err)
		}
		if err := h.sendAsNode(x.prepare); !errors.Is(err, x.want) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestSharedPartsEndInTheOrderOfTheirRevisions(t *testing.T) {
	h := newTransactionTest(t)
	key := []byte("\x02g")
	var decisions []*shard.Decision
	for _, attempt := range []uint64{100, 20, 3} {
		if err := h.sendAsNode(sharedPart(attempt, "c", "g")); err != nil {
			t.Fatal(err)
		}
		decisions = append(decisions, &shard.Decision{Attempt: deadAttempt(attempt), Revision: shard.Revision(attempt),
			Held: true, Parts: [][]byte{key}, SharesCounters: true})
	}
	h.revisions.Allocate(100, func(shard.Revision, error) {})
	last, middle, first := decisions[0], decisions[1], decisions[2]
	for i, x := range []struct {
		resolve *shard.Command
		want    error
	}{
		{middle.ResolveAmong(key, decisions), shard.ErrConflict},
		{first.ResolveAmong(key, decisions), nil},
		{last.ResolveAmong(key, decisions), shard.ErrConflict},
		{middle.ResolveAmong(key, decisions), nil},
		{last.ResolveAmong(key, decisions), nil},
	} {
		if err := h.sendAsNode(*x.resolve); !errors.Is(err, x.want) {
			t.Fatalf("resolve %d: %v", i, err)
		}
	}
	for at, want := range map[shard.Revision]string{3: "3", 20: "23", 100: "123"} {
		if got := h.read(h.groups[1], shard.Command{Kind: shard.KindGet, Key: key, Revision: at}); string(got.Result.Value) != want {
			t.Errorf("at revision %d: %+v", at, got)
		}
	}
}

// The answer to a fence does not say which part has to end first.
func TestFenceEndsNoSharedPartThatIsDecided(t *testing.T) {
	h := newTransactionTest(t)
	if err := h.sendAsNode(sharedPart(1, "c", "g")); err != nil {
		t.Fatal(err)
	}
	d := &shard.Decision{Attempt: deadAttempt(1), Revision: 5, Held: true, SharesCounters: true}
	h.revisions.Allocate(5, func(shard.Revision, error) {})
	var refusal error
	r, _ := h.store.Replica(8)
	r.proposeInternal(term, 2, shard.FencedDecision(d.Attempt, new(d.FenceResult())).Resolve([]byte("\x02g")),
		func(res raftgroup.Result, _ error) { refusal = res.Err })
	if h.groups[1].apply(t); !errors.Is(refusal, shard.ErrConflict) {
		t.Errorf("the resolve returns %v", refusal)
	}
	h.settleAll(time.Second) // the anchor's shard has no decision
	h.expectContent("")
}

func TestCommandsThatNobodyWaitsForShareTheNextEntry(t *testing.T) {
	h := newTransactionTest(t)
	h.send(target(7), puts(1, "1", "c", "g"))
	h.settleAll(time.Millisecond)
	before := h.entries()
	for _, id := range []shard.ID{8, 7} { // the resolve, and then the removal of the decision
		h.send(target(id), put(map[shard.ID]string{7: "\x02d", 8: "\x02h"}[id], "2"))
		h.settleAll(time.Millisecond)
	}
	h.settleAll(time.Second)
	if entries := h.entries() - before; entries != 2 {
		t.Errorf("%d entries", entries)
	}
	h.expectContent("c=1 d=2 g=1 h=2 ")
}

// Other transfers always hold the counter, and one more adds to a value that is no number.
func TestTransferThatCannotShareDoesNotStarve(t *testing.T) {
	h := newTransactionTest(t)
	h.write(h.groups[1], "\x02h", "text")
	failing := transfer(1, 1)
	failing.Then = append(failing.Then, shard.BatchOp{Kind: shard.KindAdd, Key: []byte("\x02h"), Delta: 1})
	var a *answer
	for i := uint64(2); i < 400 && (a == nil || a.times == 0); i++ {
		h.send(target(7), transfer(i, 1))
		if i == 20 {
			a = h.send(target(7), failing)
		}
		for _, g := range h.groups {
			h.env.Drain()
			g.apply(t)
			g.confirm(nil)
		}
		h.env.Advance(5 * time.Millisecond)
	}
	if p := a.response(t); p.Err != nil || shard.FailedAdd(p.Result.Results) != 2 {
		t.Errorf("%+v", p)
	}
	h.settleAll(2 * time.Second)
}

// The resolves reach their shard in the wrong order.
func TestEarlyResolveIsRepeatedAtOnce(t *testing.T) {
	h := newTransactionTest(t)
	anchor, key := h.groups[0], []byte("\x02g")
	h.revisions.Allocate(3, func(shard.Revision, error) {})
	for attempt := uint64(1); attempt <= 3; attempt++ {
		if err := h.sendAsNode(sharedPart(attempt, "c", "g")); err != nil {
			t.Fatal(err)
		}
		c := puts(attempt, "1", "c")
		c.Kind, c.Transaction = shard.KindDecide, &shard.Transaction{Attempt: deadAttempt(attempt), Age: deadAttempt(attempt),
			Held: true, Parts: [][]byte{key}, SharesCounters: true}
		anchor.addToLog(t, shard.Revision(attempt), c)
	}
	anchor.apply(t)
	h.env.Drain()
	slices.Reverse(h.groups[1].proposals)
	h.settle(time.Millisecond, h.groups[1])
	if p := h.read(h.groups[1], get("\x02g")); string(p.Result.Value) != "6" {
		t.Errorf("%+v", p)
	}
}
