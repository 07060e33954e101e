package replica

// # The simple case
//
// A blocked write looks again whenever a part ends, and goes on once no part has any of its keys (blocked.go).
//
// # What breaks
//
// Beside a stream of transactions that moment may never come. A delete of 900 keys waits for the 100 parts that have some
// of them, and each is followed by another. Even a put of one key loses, because it needs a revision before it is
// proposed, and a prepare does not.
//
// # The rule
//
// A write that parts have blocked for longer than a commit takes gets precedence on its keys. A younger prepare treats
// these keys like those of an older part: it waits if its attempt holds nothing, and gives way otherwise. Older prepares
// pass, and so do reads, and writes that leave no part. Only finitely many transactions are older, so the write goes on.
//
// Invariant: a precedence only delays or refuses a prepare that is not proposed yet. The state machine does not know of
// it, so it may be lost at any moment.
//
// # No deadlock
//
// Whoever may hold a part waits only for younger or decided parts, and never for a precedence. Whoever holds none waits
// for parts, or for the precedence of an older write. So no wait leads from the first group to the second. Each wait
// within the first leads to a younger transaction, and each within the second to an older one.
//
// # Failures
//
// A part whose deciding shard has no quorum must not stop the transactions on all keys of a write that waits for it. So
// a precedence lapses when a part that blocks its write is too old, and a sweep gives none. A coordinator gives its
// precedence up before it asks other shards, which may be unavailable. A change of leader, a split or a merge ends the
// write, and its precedence with it.

import (
	"slices"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

// precedence is the right of one write to go before younger prepares: usually called a place in a lock's wait queue.
// blockedQueue.mu guards it.
type precedence struct {
	age   shard.AttemptID
	keys  shard.Footprint
	until time.Duration // when it lapses, unless its write renews it
}

// precedencesMax bounds the work for each prepare. The oldest writes have the places, so every write gets one in turn.
const precedencesMax = 16

// precedences are those of one leader, oldest first.
type precedences []*precedence

// with returns the precedences with one more, unless it is there or all places belong to older ones.
func (all precedences) with(p *precedence) precedences {
	if slices.Contains(all, p) {
		return all
	}
	i, _ := slices.BinarySearchFunc(all, p, func(a, b *precedence) int { return a.age.Compare(b.age) })
	all = slices.Insert(all, i, p)
	return slices.Delete(all, min(len(all), precedencesMax), len(all))
}

// holdUp reports whether a prepare would overtake an older write.
func (all precedences) holdUp(prepare *shard.Command, now time.Duration) bool {
	return slices.ContainsFunc(all, func(p *precedence) bool {
		return p.age.Compare(prepare.Transaction.Age) < 0 && now < p.until && p.keys.Meets(prepare)
	})
}

// leavesPart reports whether the write is a prepare. A coordinator waits with the command of one, but never proposes it.
func (w *write) leavesPart() bool {
	return w.transaction == nil && shard.Kind(w.command[0]) == shard.KindPrepare
}

// isHeldUpLocked reports whether a precedence holds a write up. A repeated prepare has its part already.
func (q *blockedQueue) isHeldUpLocked(w *write, c *shard.Command) bool {
	return len(q.precedences) > 0 && w.leavesPart() &&
		q.precedences.holdUp(c, q.r.store.cfg.Env.Now()) && !q.r.hasPart(c.Transaction.Attempt)
}

// updatePrecedenceLocked gives or renews the precedence of a write that has looked at the parts. It has none while
// it waits for a reservation, whose commit could otherwise wait for it.
func (q *blockedQueue) updatePrecedenceLocked(w *write, c *shard.Command, blocking []*shard.Part, reserved bool) {
	if w.blockedUntil == 0 || (w.precedence == nil && len(blocking) == 0) {
		return
	}
	s := q.r.store
	now := s.cfg.Env.Now()
	if w.precedence == nil {
		if blockedAt := w.blockedUntil - blockedMax; now-blockedAt < s.commitTimeMax() {
			return
		}
		w.precedence = &precedence{age: shard.AttemptID{Counter: uint64(s.NewestRevision())}, keys: c.Footprint()}
		if c.Transaction != nil {
			w.precedence.age = c.Transaction.Age
		}
	}
	p := w.precedence
	p.until = q.r.resolver.firstSeen(blocking, now) + s.drainTimeMax()
	if reserved || slices.ContainsFunc(blocking, (*shard.Part).IsSweep) {
		p.until = now
	}
	if now < p.until {
		q.setPrecedencesLocked(q.precedences.with(p))
	}
	if slices.Contains(q.precedences, p) {
		q.armLocked(max(p.until, now), now)
	}
}

func (q *blockedQueue) setPrecedencesLocked(all precedences) {
	q.precedences = all
	q.precedenceCount.Store(int32(len(all)))
}

// endPrecedences removes the precedences that are chosen, and lets the prepares behind them look again.
func (q *blockedQueue) endPrecedences(choose func(*precedence) bool) {
	q.mu.Lock()
	before := len(q.precedences)
	q.setPrecedencesLocked(slices.DeleteFunc(q.precedences, choose))
	removed := len(q.precedences) < before
	q.mu.Unlock()
	if removed {
		q.release()
	}
}

// endPrecedence gives up the write's precedence, if it has one.
func (w *write) endPrecedence() {
	if own := w.precedence; own != nil {
		w.precedence = nil
		w.r.blocked.endPrecedences(func(p *precedence) bool { return p == own })
	}
}
