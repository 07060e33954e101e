package replica

import (
	"errors"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/shard"
)

// putsIfAbsent returns a batch that puts some keys if another has no value, and else gets that one.
func putsIfAbsent(sequence uint64, compared string, keys ...string) shard.Command {
	c := puts(sequence, "new", keys...)
	c.Compares = []shard.Compare{{Kind: shard.CompareAbsent, Key: []byte("\x02" + compared)}}
	c.Else = []shard.BatchOp{{Kind: shard.KindGet, Key: c.Compares[0].Key}}
	return c
}

func (h *transactionTest) entries() (n uint64) {
	for _, g := range h.groups {
		n += g.index
	}
	return n
}

// expectFailure fails the test unless a compare has failed at a revision, where its key had a value.
func (h *transactionTest) expectFailure(a *answer, at shard.Revision, value string) {
	h.t.Helper()
	p := a.response(h.t)
	if res := p.Result; p.Err != nil || res.Found || res.Revision != 0 || res.ReadAt != at ||
		len(res.Results) != 1 || string(res.Results[0].Value) != value {
		h.t.Errorf("want a failure at revision %d with %q: %+v", at, value, p)
	}
}

func TestFailedCompareTakesNoEntryAndNoRevision(t *testing.T) {
	for name, c := range map[string]shard.Command{
		"one shard":                  putsIfAbsent(1, "g", "h", "i"),
		"in the coordinator's shard": putsIfAbsent(1, "g", "h", "n"),
		"in another shard":           putsIfAbsent(1, "n", "h", "c"),
	} {
		t.Run(name, func(t *testing.T) {
			h := newTransactionTest(t)
			h.write(h.groups[1], "\x02g", "old")
			h.write(h.groups[2], "\x02n", "old")
			before := h.entries()
			a := h.send(target(8), c)
			h.settleAll(time.Second)
			h.expectFailure(a, 2, "old")
			if h.entries() != before || h.revisions.next != 2 {
				t.Errorf("%d entries, and the newest revision is %d", h.entries()-before, h.revisions.next)
			}
			h.checkIdle()
		})
	}
}

// The engine has a revision for a deleted key, that of its tombstone.
func TestScreenTakesADeletedKeyAsMissing(t *testing.T) {
	for _, kind := range []shard.CompareKind{shard.ComparePresent, shard.CompareValue} {
		for _, cached := range []bool{true, false} {
			h := newTransactionTest(t)
			h.write(h.groups[1], "\x02g", "old")
			h.send(target(8), shard.Command{Kind: shard.KindDelete, Key: []byte("\x02g")})
			h.settleAll(time.Second)
			if !cached {
				h.groups[1].replica().recent.Clear()
			}
			c := putsIfAbsent(1, "g", "h", "i")
			c.Compares[0].Kind = kind
			a := h.send(target(8), c)
			h.settleAll(time.Second)
			h.expectFailure(a, 2, "")
		}
	}
}

// The compared key is written after the screen, and before the batch.
func TestLoserOfARaceLearnsARevision(t *testing.T) {
	for name, x := range map[string]struct {
		batch shard.Command
		rival int // the index of its shard
		at    shard.Revision
	}{
		"in the log":      {putsIfAbsent(1, "g", "h", "i"), 1, 2},
		"in the decision": {putsIfAbsent(1, "g", "h", "n"), 1, 2},
		"in a prepare":    {putsIfAbsent(1, "n", "h", "o"), 2, 1},
		"in a validation": {putsIfAbsent(1, "n", "h", "c"), 2, 2},
	} {
		t.Run(name, func(t *testing.T) {
			h := newTransactionTest(t)
			h.send(target(h.groups[x.rival].id), put(string(x.batch.Compares[0].Key), "rival"))
			a := h.send(target(8), x.batch)
			h.settleAll(time.Second)
			h.expectFailure(a, x.at, "rival")
			if h.revisions.next != x.at {
				t.Errorf("the newest revision is %d", h.revisions.next)
			}
			h.expectContent(shard.FormatKey(x.batch.Compares[0].Key) + "=rival ")
			h.checkIdle()
		})
	}
}

// The compared key is deleted after the screen has doubted the compare.
func TestScreenDecidesNothing(t *testing.T) {
	for _, other := range []string{"i", "n"} {
		h := newTransactionTest(t)
		h.write(h.groups[1], "\x02g", "old")
		h.send(target(8), shard.Command{Kind: shard.KindDelete, Key: []byte("\x02g")})
		a := h.send(target(8), putsIfAbsent(1, "g", "h", other))
		h.settleAll(time.Second)
		if p := a.response(t); p.Err != nil || !p.Result.Found || p.Result.Revision != 3 {
			t.Errorf("%+v", p)
		}
		h.expectContent("h=new " + other + "=new ")
	}
}

// The retry finds the first attempt, although that has made its compare fail.
func TestRetryIsNotScreened(t *testing.T) {
	for _, other := range []string{"i", "n"} {
		h := newTransactionTest(t)
		h.write(h.groups[0], "\x02c", "earlier")
		c := putsIfAbsent(1, "g", "g", other)
		h.outcome(c)
		c.Retry, c.StartRevision = true, 1
		if res := h.outcome(c); !res.Found || res.Revision != 2 {
			t.Errorf("%+v", res)
		}
	}
}

// While the shard of a compare has no leader, the transaction holds no key in the shards that have one.
func TestCompareWithoutALeaderHoldsNoKeys(t *testing.T) {
	h := newTransactionTest(t)
	h.groups[2].machine.LeaderChanged(raftgroup.Leadership{Term: term + 1})
	a := h.send(target(8), putsIfAbsent(1, "n", "h", "c"))
	h.settle(time.Second, h.groups[:2]...)
	a.pending(t)
	if s := h.groups[0].machine.(stateMachine).machine.State(); len(s.Parts) > 0 {
		t.Error("a healthy shard has a part")
	}
}

func TestCanScreen(t *testing.T) {
	h := newTransactionTest(t)
	expect := func(want bool, keys ...string) {
		t.Helper()
		var all [][]byte
		for _, key := range keys {
			all = append(all, []byte(key))
		}
		if got := h.store.CanScreen(all); got != want {
			t.Errorf("%q: %v", keys, got)
		}
	}
	expect(true, "c", "d", "n", "g")
	expect(false, "c", "zz")                      // no replica here
	for _, leader := range []shard.NodeID{0, 9} { // none, and one without the other shards
		h.groups[2].machine.LeaderChanged(raftgroup.Leadership{Term: term + 1, Node: leader})
		expect(false, "c", "n")
		expect(true, "c", "g")
	}
}

func TestFailedCompareDoesNotHideARefusal(t *testing.T) {
	h := newGuardTest(t)
	c := putsIfAbsent(1, "g", "h", "i")
	c.Compares = append(c.Compares,
		shard.Compare{Kind: shard.CompareUnchanged, Key: []byte("\x02j"), End: []byte("\x02k"), Revision: 1})
	h.write(h.groups[1], "\x02h", "2")
	h.groups[1].addToLog(t, 0, shard.Command{Kind: shard.KindSetGCThreshold, Revision: 2})
	h.settleAll(time.Millisecond)
	a := h.send(target(8), c)
	h.settleAll(time.Millisecond)
	if p := a.response(t); !errors.Is(p.Err, shard.ErrCompacted) {
		t.Errorf("%+v", p)
	}
}
