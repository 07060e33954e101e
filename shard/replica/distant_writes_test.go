package replica

import (
	"slices"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/internal/retry"
	"github.com/kiloraft/kiloraft/internal/rollcall"
	"github.com/kiloraft/kiloraft/internal/standby/role"
	"github.com/kiloraft/kiloraft/shard"
)

// distantStore leads three shards, far from all other nodes.
type distantStore struct {
	*transactionTest
	floors []shard.Revision // of the allocations that may rely on the lease
}

func newDistantStore(t *testing.T) *distantStore {
	h, roundTrip := &distantStore{}, new(retry.RoundTrip)
	roundTrip.Set(80 * time.Millisecond)
	h.transactionTest = newTransactionTest(t, func(c *Config) { c.RoundTrip = roundTrip })
	h.revisions.next, h.revisions.usesLease = 100, true
	h.revisions.observe = func(a allocation) {
		if a.acceptsLease {
			h.floors = append(h.floors, a.floor)
		}
	}
	h.store.takeOvers.inform(h.store.takeOvers.last.Load())
	return h
}

// expect runs a command in shard 7. floors has that of its allocation, or none if it may not rely on the lease.
func (h *distantStore) expect(what string, to shard.Target, c shard.Command, floors ...shard.Revision) {
	h.t.Helper()
	h.floors = nil
	a := h.send(to, c)
	for range 5 {
		h.env.Advance(20 * time.Millisecond)
		for _, g := range h.groups {
			g.applyAll(h.t)
		}
	}
	if err := a.response(h.t).Err; err != nil || !slices.Equal(h.floors, floors) {
		h.t.Errorf("%s: %v with the floors %v, want %v", what, err, h.floors, floors)
	}
}

func TestFloorOfADistantWrite(t *testing.T) {
	h, c := newDistantStore(t), put("\x02c", "v")
	h.store.learnRevision(50)
	h.expect("a revision that the node knows", target(7), c, 50)

	h.revisions.next, c.StartRevision = 200, 150
	h.expect("one that the client knows", target(7), c, 150)

	watch := shard.Command{Kind: shard.KindWatch, Start: []byte("\x02b"), End: []byte("\x02f"), Revision: 250}
	h.stream(1).Execute(request(target(7), watch), func(shard.Response) {})
	h.revisions.next = 300
	h.expect("the start of a watch", target(7), c, 250)
}

func TestNewLeaderIsInformedBeforeItReliesOnTheLease(t *testing.T) {
	h, later := newDistantStore(t), target(7)
	later.Term++
	h.groups[0].lead(later.Term)
	h.expect("in a new term", later, put("\x02c", "v"))
	h.store.takeOvers.inform(h.store.takeOvers.last.Load())
	h.expect("when it is informed", later, put("\x02c", "v"), 101)

	r, _ := h.store.Replica(7)
	r.publishDescriptor()
	h.expect("with another descriptor", later, put("\x02c", "v"))
}

func TestTransactionReliesOnTheLeaseIfItsPartsAreLedHere(t *testing.T) {
	h := newDistantStore(t)
	both := shard.Command{Kind: shard.KindBatch, Op: put("", "").Op, Then: []shard.BatchOp{
		{Kind: shard.KindPut, Key: []byte("\x02c")}, {Kind: shard.KindPut, Key: []byte("\x02g")},
	}}
	h.expect("both leaders are informed", target(7), both, 0)
	h.groups[1].lead(term + 1)
	both.Op.Sequence++
	h.expect("the other leader is new", target(7), both)
}

func TestNeedOfARead(t *testing.T) {
	h, r, g := newTestShard(t)
	at := &read{r: r, command: shard.Command{Kind: shard.KindGet, Key: []byte("\x02c"), Revision: 9}}
	expect := func(what string, rd *read, want rollcall.Need) {
		t.Helper()
		if got := rd.Need(); got != want {
			t.Errorf("%s needs %+v, want %+v", what, got, want)
		}
	}
	expect("a read before a possible restore", at, rollcall.Need{})
	h.revisions.next = 5
	h.write(g, "\x02c", "v")
	expect("a read at a revision", at, rollcall.Need{Revision: 9})
	r.roleMode.Store(uint32(role.Following))
	expect("one on a standby", at, rollcall.Need{})

	latest := &read{r: r, command: shard.Command{Kind: shard.KindGet, Key: []byte("\x02c")}}
	expect("a read of the latest state", latest, rollcall.Need{})
	latest.command.Poll = true
	expect("a poll", latest, rollcall.Need{AcceptsLease: true})
}
