package replica

import (
	"slices"
	"sync"
	"time"

	"github.com/kiloraft/kiloraft/internal/env"
	"github.com/kiloraft/kiloraft/shard"
)

// recheck answers the caller if a compare fails, before the attempt holds any key, and calls next otherwise.
//
// # The simple case
//
// A prepare evaluates the compares of its share, so a transaction finds out by itself that it has lost a race.
//
// # What breaks
//
// Suppose that 20 transactions expect version 3 of one key, and each writes keys in other shards, too. Only one can
// succeed. But each of the 19 losers in turn would hold the key for two log entries, and its other keys for four.
//
// # The rule
//
// An attempt that is likely to lose finds that out while it holds nothing.
//
//   - Where the transaction has met another one, that has probably changed the keys. So the compares of that shard are
//     read first. Otherwise they are screened, unless the caller has just read the keys (screen.go).
//   - While the winner has yet to write version 4, the others still pass the screen. So an attempt claims the keys that
//     it is about to write. Another one on this node that expects one of them to be unchanged waits for the end of the
//     claim, and begins again.
//
// Claims are only advice. One whose transaction hangs, because a shard is unavailable, expires.
func (t *transaction) recheck(next func()) {
	claim := func() { t.claimKeys(next) }
	switch w := t.w; {
	case !w.failsAsRead:
		next()
	case len(t.doubted) > 0:
		w.answerAsRead(t.doubted, t.batch.Else, claim)
	case isScreened(&t.batch):
		w.screen(t.batch.Compares, t.batch.Else, claim)
	case w.blockedUntil != 0 && len(t.own.Compares) > 0:
		w.answerAsRead(t.own.Compares, t.batch.Else, next)
	default:
		next()
	}
}

// lostShare returns a share whose compares do not hold, if that spares the transaction a decision. Otherwise it returns
// nil.
func (t *transaction) lostShare() *shard.Share {
	i := slices.IndexFunc(t.answers, func(a shareAnswer) bool { return a.known && a.err == nil && !a.result.Held })
	if i < 0 || !t.w.failsAsRead {
		return nil
	}
	return &t.answers[i].result.Share
}

// lose ends an attempt that has a lost share. The share's answer was true a moment ago, and names no revision. So the
// compares are read again.
func (t *transaction) lose(share *shard.Share) {
	t.endParts()
	t.contended, t.doubted = nil, nil
	t.w.answerAsRead(share.Compares, t.batch.Else, t.again)
}

// evaluate reads a batch at its revision, wherever the keys are. Nothing was written, so the caller may try again after
// any error that is not final.
func (t *transaction) evaluate(batch *shard.Command, done func(shard.Response)) {
	t.w.r.store.evaluateAt(batch, batch.Revision, func(p shard.Response) {
		if p.Err != nil && !isFinal(p.Err) {
			p.Err = shard.ErrBusy
		}
		done(p)
	})
}

// claims has the keys that the transactions of this node's coordinators are about to write; see transaction.recheck.
type claims struct {
	mu    sync.Mutex
	byKey map[string]*claim
}

// claim belongs to one attempt. claims.mu guards it.
type claim struct {
	expiresAt time.Duration
	waiting   []*transaction
	timer     env.Timer // while some wait
}

const (
	claimElementsMax = 128                    // compares and operations of a transaction that claims or waits
	claimWaitsMax    = 4                      // of one transaction, so that it cannot starve
	claimAgeMax      = 100 * time.Millisecond // besides the round trips of a commit
)

// commitTimeMax is how long an attempt of a transaction takes at most, unless it waits for something.
func (s *Store) commitTimeMax() time.Duration { return claimAgeMax + s.cfg.RoundTrip.Times(4) }

// claimKeys claims the keys that the attempt writes, and calls next. If the attempt has a rival, it waits instead.
func (t *transaction) claimKeys(next func()) {
	b, s := &t.batch, t.w.r.store
	if len(b.Compares)+len(b.Then) > claimElementsMax || !slices.ContainsFunc(b.Compares, failsAfterWrite) {
		next()
		return
	}
	x, now := &s.transactions.claims, s.cfg.Env.Now()
	x.mu.Lock()
	if rival := x.rivalLocked(b.Compares, now); rival != nil && t.claimWaits < claimWaitsMax {
		t.claimWaits, t.doubted = t.claimWaits+1, nil // the rival changes other keys
		rival.waiting = append(rival.waiting, t)
		if rival.timer == nil {
			rival.timer = s.cfg.Env.AfterFunc(rival.expiresAt-now, s.timerQueue, func() { s.transactions.wake(rival) })
		}
		x.mu.Unlock()
		return
	}
	t.claim = &claim{expiresAt: now + s.commitTimeMax()}
	for i := range b.Then {
		if o := &b.Then[i]; o.IsWrite() && o.End == nil {
			x.byKey[string(o.Key)] = t.claim
		}
	}
	x.mu.Unlock()
	next()
}

func (x *claims) rivalLocked(compares []shard.Compare, now time.Duration) *claim {
	for _, compare := range compares {
		if c := x.byKey[string(compare.Key)]; c != nil && now < c.expiresAt && failsAfterWrite(compare) {
			return c
		}
	}
	return nil
}

// failsAfterWrite reports whether a compare of one key that holds now is likely to fail once the key is written.
func failsAfterWrite(x shard.Compare) bool {
	if x.Kind != shard.ComparePredicate {
		return x.Kind != shard.ComparePresent && x.Kind != shard.CompareUnchanged
	}
	p := x.Predicate
	survives := p.Field == shard.FieldLease || (p.Field == shard.FieldCreateRevision && p.Number != 0)
	return !survives && p.Accepts&shard.Greater == 0
}

// releaseKeys ends the claim of the attempt, if it has one.
func (t *transaction) releaseKeys() {
	c, all := t.claim, &t.w.r.store.transactions
	if c == nil {
		return
	}
	t.claim = nil
	all.claims.mu.Lock()
	for i := range t.batch.Then {
		if key := t.batch.Then[i].Key; all.claims.byKey[string(key)] == c {
			delete(all.claims.byKey, string(key))
		}
	}
	all.claims.mu.Unlock()
	all.wake(c)
}

// wake lets the transactions that wait for a claim begin again.
func (x *transactions) wake(c *claim) {
	x.claims.mu.Lock()
	waiting, timer := c.waiting, c.timer
	c.waiting, c.timer = nil, nil
	x.claims.mu.Unlock()
	if timer != nil {
		timer.Stop()
	}
	for _, t := range waiting {
		x.queue.Submit(t.begin)
	}
}
