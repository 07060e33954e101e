package replica

import (
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

// The rivals have another coordinator than the winner, too.
func TestRivalsWaitForAClaimAndWriteNoEntry(t *testing.T) {
	h := newTransactionTest(t)
	winner := h.send(target(8), putsIfAbsent(1, "g", "g", "n"))
	rivals := []*answer{
		h.send(target(8), putsIfAbsent(2, "g", "g", "o")),
		h.send(target(7), putsIfAbsent(3, "g", "c", "g")),
	}
	h.settleAll(time.Second)
	if p := winner.response(t); !p.Result.Found {
		t.Errorf("%+v", p)
	}
	for _, a := range rivals {
		h.expectFailure(a, 1, "new")
	}
	if s := h.store.Stats(); s.Transactions != 1 || h.revisions.next != 1 || len(h.store.transactions.claims.byKey) > 0 {
		t.Errorf("%d decisions, %d revisions, %d claimed keys", s.Transactions, h.revisions.next,
			len(h.store.transactions.claims.byKey))
	}
	h.expectContent("g=new n=new ")
	h.checkIdle()
}

// The first transaction hangs in a shard that applies nothing.
func TestOnlyRivalsWaitAndNotForLong(t *testing.T) {
	tolerant := putsIfAbsent(2, "g", "h", "c")
	tolerant.Compares[0] = shard.Compare{Kind: shard.ComparePredicate, Key: []byte("\x02g"),
		Predicate: &shard.Predicate{Field: shard.FieldVersion, Accepts: shard.AnyOrder}}
	for name, x := range map[string]struct {
		second shard.Command
		waits  bool
	}{
		"rival":            {putsIfAbsent(2, "g", "h", "c"), true},
		"other keys":       {putsIfAbsent(2, "i", "h", "c"), false},
		"within one shard": {putsIfAbsent(2, "g", "h", "i"), false},
		"allows a change":  {tolerant, false},
	} {
		t.Run(name, func(t *testing.T) {
			h := newTransactionTest(t)
			h.send(target(8), putsIfAbsent(1, "g", "g", "n"))
			a := h.send(target(8), x.second)
			h.settle(claimAgeMax/2, h.groups[:2]...)
			if x.waits {
				a.pending(t)
				h.settle(claimAgeMax, h.groups[:2]...)
			}
			if p := a.response(t); p.Err != nil || !p.Result.Found {
				t.Errorf("%+v", p)
			}
		})
	}
}
