package etcdapi

import (
	"bytes"
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/server/internal/calls"
	"github.com/kiloraft/kiloraft/server/internal/rpc"
)

// txnClaims has the keys that this node's transactions are committing. Another transaction that expects one of them to
// be unchanged will probably fail. Within a shard that is cheap, but across shards it first blocks its other keys for
// two log entries. So if both span shards, it waits for the commit and plans afterwards. Claims are only advice.
//
// A transaction claims keys only if its plan has just read all that it writes. So no claim begins while one of its
// shards is unavailable. A claim that began before the outage expires.
type txnClaims struct {
	mu    sync.Mutex
	byKey map[string]*txnClaim
}

type txnClaim struct {
	owner *claimant
	began time.Time
	ended chan struct{}
}

// claimant is what all attempts of a transaction share. It is nil if the transaction neither claims nor waits.
type claimant struct {
	s           *kvService
	compares    []*pb.Compare
	spansShards func() bool // asks the router once, and only when transactions meet
	waits       int
}

const (
	claimComparesMax = 64
	claimWaitsMax    = 6                      // of one transaction, so that it cannot starve
	claimAgeMax      = 500 * time.Millisecond // besides the round trips of a commit
	claimPauseFactor = 4                      // bounds the pause after a wait, in durations of the commit
)

func (s *kvService) newClaimant(r *pb.TxnRequest) *claimant {
	if n := len(r.Compare); n < 2 || n > claimComparesMax || firstPlanMode(r) != onLatest || s.cfg.SpansShards == nil {
		return nil
	}
	return &claimant{s: s, compares: r.Compare, spansShards: sync.OnceValue(func() bool {
		byKey := func(a, b *pb.Compare) int { return bytes.Compare(a.Key, b.Key) }
		first, last := slices.MinFunc(r.Compare, byKey).Key, slices.MaxFunc(r.Compare, byKey).Key
		return s.cfg.SpansShards(first, append(slices.Clip(last), 0), 1)
	})}
}

// awaitRivals waits for the commits that would make a compare fail, and reports whether there were any.
func (c *claimant) awaitRivals(ctx context.Context) (waited bool) {
	for c != nil && c.waits < claimWaitsMax && !rpc.HoldsSlot(ctx) {
		rival, left := c.rival()
		if rival == nil || !rival.owner.spansShards() || !c.spansShards() {
			break
		}
		began := calls.Now()
		select {
		case <-rival.ended:
			// Losers that return together would read the same values, and all but one would lose again.
			time.Sleep(rand.N(min(claimPauseFactor*time.Since(rival.began), claimAgeMax/2) + 1))
		case <-time.After(left):
		case <-ctx.Done():
		}
		rpc.RecordOf(ctx).Waited(calls.Throttle, began)
		c.waits++
		waited = true
	}
	return waited
}

// rival returns a claim on a key that the transaction expects to be unchanged, and the time until it expires.
func (c *claimant) rival() (*txnClaim, time.Duration) {
	c.s.claims.mu.Lock()
	defer c.s.claims.mu.Unlock()
	for _, x := range c.compares {
		claim := c.s.claims.byKey[string(x.Key)]
		if claim == nil || x.Result != pb.Compare_EQUAL || x.Target == pb.Compare_LEASE || x.GetCreateRevision() != 0 {
			continue
		}
		if left := claimAgeMax + c.s.cfg.RoundTrip.Times(6) - time.Since(claim.began); left > 0 {
			return claim, left
		}
	}
	return nil, 0
}

// claim claims the keys that the attempt is about to write.
func (t *txn) claim() (release func()) {
	isBlind := func(step txnStep) bool {
		return len(step.writes) > 0 &&
			!slices.ContainsFunc(t.guards, func(x client.Compare) bool { return bytes.Equal(x.Key, step.keys.start) })
	}
	if t.claimant == nil || slices.ContainsFunc(t.steps, isBlind) {
		return func() {}
	}
	claim := &txnClaim{owner: t.claimant, began: time.Now(), ended: make(chan struct{})}
	claims, steps := &t.view.s.claims, t.steps
	claims.mu.Lock()
	defer claims.mu.Unlock()
	for _, step := range steps {
		if len(step.writes) > 0 {
			claims.byKey[string(step.keys.start)] = claim
		}
	}
	return func() {
		claims.mu.Lock()
		defer claims.mu.Unlock()
		for _, step := range steps {
			if claims.byKey[string(step.keys.start)] == claim {
				delete(claims.byKey, string(step.keys.start))
			}
		}
		close(claim.ended)
	}
}
