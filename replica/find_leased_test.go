package replica

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

type everyLeaseAlive struct{}

func (everyLeaseAlive) Dead(_ []shard.LeaseID, done func([]shard.LeaseID, error)) { done(nil, nil) }

// A shard is left out while a write up to the revision may still come: its own, one of a part, or one of another leader.
func TestSearchAnswersForClosedShardsOnly(t *testing.T) {
	h := newTransactionTest(t, func(c *Config) { c.Leases = everyLeaseAlive{} })
	var closed shard.Revision
	expect := func(want string, working ...*fakeGroup) {
		t.Helper()
		var a answer
		h.store.ExecuteTrusted(request(shard.Target{}, shard.Command{Kind: shard.KindFindLeased, Leases: &shard.LeaseRequest{IDs: []shard.LeaseID{5}, Closed: closed}}), a.take)
		h.env.Drain()
		h.groups[0].confirm(nil)
		h.settle(searchWaitMax+20*time.Millisecond, working...)
		res, err := shard.DecodeLeaseResult(a.response(t).Result.Value)
		got := ""
		for _, s := range res.Spans {
			got += fmt.Sprintf("[%s,%s) ", s.Start[1:], s.End[1:])
		}
		for _, k := range res.Keys {
			got += string(k.Key[1:])
		}
		if err != nil || got != want {
			t.Errorf("%q, %v; want %q", got, err, want)
		}
	}
	leased := put("\x02c", "v")
	leased.Lease = 5
	h.send(target(7), leased)
	h.env.Drain()
	h.leavePart(h.groups[1], 1, "b", "g")
	h.store.cfg.Revisions.Allocate(1, func(first shard.Revision, _ error) { closed = first })
	expect("", h.groups[1])
	expect("[m,z) ", h.groups[1:]...)
	h.do(h.groups[1], resolvePart(1, "g", 0))
	expect("[b,f) [f,m) [m,z) c", h.groups...)
}

func TestSearchForEndingLeasesWaitsOnlyForTheirParts(t *testing.T) {
	putWith := func(lease shard.LeaseID) []shard.BatchOp {
		return []shard.BatchOp{{Kind: shard.KindPut, Key: []byte("\x02g"), Lease: lease}}
	}
	for name, c := range map[string]struct {
		then, otherwise []shard.BatchOp
		slow            int
	}{
		"no lease":            {then: putWith(0), otherwise: putWith(0)},
		"another lease":       {then: putWith(6)},
		"the lease":           {then: putWith(5), slow: 1},
		"the lease otherwise": {then: putWith(0), otherwise: putWith(5), slow: 1},
	} {
		h := newTransactionTest(t, func(c *Config) { c.Leases = everyLeaseAlive{} })
		x := &shard.Transaction{Attempt: deadAttempt(1), Age: deadAttempt(1), Anchor: []byte("\x02b"),
			Op: shard.OpID{Session: 9, Sequence: 1}}
		h.do(h.groups[1], shard.Command{Kind: shard.KindPrepare, Then: c.then, Else: c.otherwise, Transaction: x})
		q := &shard.LeaseRequest{IDs: []shard.LeaseID{5}, Ending: true}
		h.store.cfg.Revisions.Allocate(1, func(first shard.Revision, _ error) { q.Closed = first })
		var a answer
		h.store.ExecuteTrusted(request(shard.Target{}, shard.Command{Kind: shard.KindFindLeased, Leases: q}), a.take)
		h.settle(searchWaitMax+20*time.Millisecond, h.groups[1:]...) // the first shard is always slow
		res, err := shard.DecodeLeaseResult(a.response(t).Result.Value)
		if err != nil || len(res.SlowSpans) != 1+c.slow || len(res.Spans) != 2-c.slow {
			t.Errorf("%s: searched %v, slow %v, %v", name, res.Spans, res.SlowSpans, err)
		}
	}
}

// orphanReports records the leases that a store names to the lessor.
type orphanReports struct {
	Shards
	ids []shard.LeaseID
}

func (o *orphanReports) Do(c shard.Command, _ time.Duration, _ func(shard.Result, error)) func() {
	o.ids = append(o.ids, c.Leases.IDs...)
	return func() {}
}

func TestOrphansAreLookedForAfterARecovery(t *testing.T) {
	for _, recovered := range []string{"nothing", "meta shard", "own shard"} {
		var reports orphanReports
		h := newTestStore(t, func(c *Config) {
			c.Leases, c.Shards, c.MetaRecovered = everyLeaseAlive{}, &reports, func() bool { return recovered == "meta shard" }
		})
		r, g := h.addShard(7, "\x02a", "\x02z")
		if recovered == "own shard" {
			r.descriptor.Load().NextReplica += 2 * shard.RecoveryJump
		}
		h.env.Advance(time.Minute) // the index is found empty
		leased := put("\x02c", "v")
		leased.Lease = 5
		h.do(g, leased)
		h.env.Advance(time.Minute)
		if slices.Contains(reports.ids, 5) != (recovered != "nothing") {
			t.Errorf("%s was recovered, and %v are reported", recovered, reports.ids)
		}
	}
}

func TestSearchTakesNoTurnOfAnIdleLeader(t *testing.T) {
	h := newTransactionTest(t)
	h.revisions.next = 4
	h.do(h.groups[0], put("\x02c", "v"))
	h.leavePart(h.groups[1], 1, "b", "g")
	h.groups[0].settled, h.groups[1].settled = true, true // the third leader may have a successor
	q := &shard.LeaseRequest{IDs: []shard.LeaseID{5}}
	h.store.cfg.Revisions.Allocate(1, func(first shard.Revision, _ error) { q.Closed = first })
	var a answer
	h.store.ExecuteTrusted(request(shard.Target{}, shard.Command{Kind: shard.KindFindLeased, Leases: q}), a.take)
	h.env.Drain()
	for i, want := range []int{0, 1, 1} {
		if got := len(h.groups[i].reads); got != want {
			t.Errorf("group %d has %d reads, want %d", i, got, want)
		}
	}
	h.groups[2].confirm(&shard.NotLeaderError{Shard: h.groups[2].id})
	h.settle(searchWaitMax+20*time.Millisecond, h.groups[1])
	res, err := shard.DecodeLeaseResult(a.response(t).Result.Value)
	if err != nil || len(res.Spans) != 1 || string(res.Spans[0].Start) != "\x02b" {
		t.Errorf("%+v, %v", res, err)
	}
}
