package client

// Transactions of one client that have conflicted on the same keys are repeated one at a time, in the order of their
// conflicts.
//
// Invariant: a transaction waits only for earlier ones whose contended keys overlap its own.
//
// Each of them would begin by reading the key that the one before has just written, which takes nearly as long as the
// commit. So that one hands its revision and its value over. They are the state at that revision, so the next attempt
// reads what it would read from the cluster, and its commit checks it as usual.

import (
	"bytes"
	"slices"
	"sync"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

// handoversMax bounds the handovers in a row. The next attempt reads from the cluster, which gives the transactions of
// other clients the time to commit, also if they are farther away.
const handoversMax = 4

// contenders has the transactions that are repeated, oldest first. It is safe for concurrent use.
type contenders struct {
	mu  sync.Mutex
	all []*contender
}

// contender is the place of one transaction.
type contender struct {
	keys  shard.Span
	ahead int           // earlier contenders that overlap; guarded by contenders.mu
	first chan struct{} // closed when there are none
	leads bool          // its transaction has seen that

	received *handover // from the last of them; set before first is closed
	left     *handover // for the next
}

// handover is the value of a key at the revision that has written it. It is never modified.
type handover struct {
	fullKey  []byte
	revision Revision
	value    KeyValue // its Revision is 0 after a delete
	count    int      // of handovers in a row, with this one
}

func (q *contenders) join(keys shard.Span) *contender {
	q.mu.Lock()
	defer q.mu.Unlock()
	c := &contender{keys: keys, first: make(chan struct{})}
	for _, earlier := range q.all {
		if earlier.overlaps(keys) {
			c.ahead++
		}
	}
	if c.ahead == 0 {
		close(c.first)
	}
	q.all = append(q.all, c)
	return c
}

func (q *contenders) leave(c *contender) {
	q.mu.Lock()
	defer q.mu.Unlock()
	place := slices.Index(q.all, c)
	q.all = slices.Delete(q.all, place, place+1)
	for _, later := range q.all[place:] {
		if !later.overlaps(c.keys) {
			continue
		}
		if later.ahead--; later.ahead == 0 {
			later.received = c.left
			close(later.first)
		}
	}
}

// haveKeyOf reports whether a queue begins at a key that tx has read and written.
func (q *contenders) haveKeyOf(tx *Tx) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return slices.ContainsFunc(q.all, func(c *contender) bool {
		if c.ahead > 0 || !tx.c.keys.all.Contains(c.keys.Start) {
			return false
		}
		key := tx.c.keys.userKey(c.keys.Start)
		return tx.reads[string(key)].conflicts && tx.isReplaced(key)
	})
}

func (c *contender) overlaps(keys shard.Span) bool { return !isEmpty(keys) && c.keys.Overlaps(keys) }

// await waits until c is first, at most for waitMax. It gives the next attempt the handover, unless that is older than
// the conflict: an attempt sees every write that was acknowledged before the commit of the last one was sent.
func (c *contender) await(next *Tx, x *conflict, waitMax time.Duration) {
	timer := time.NewTimer(waitMax)
	defer timer.Stop()
	select {
	case <-c.first:
		c.leads = true
	case <-timer.C:
		return
	case <-next.ctx.Done():
		return
	}
	h := c.received
	if h == nil || x.at == 0 || h.revision < x.at || !next.c.keys.all.Contains(h.fullKey) {
		return
	}
	next.snapshot, next.handovers = h.revision, h.count
	next.noteRead(next.c.keys.userKey(h.fullKey), h.value, false)
}

// bequeath makes the handover of a transaction that has committed, if it has put or deleted its one contended key.
func (c *contender) bequeath(tx *Tx, revision Revision) {
	fullKey := c.keys.Start
	key := tx.c.keys.userKey(fullKey)
	w, _ := tx.writes.get(key)
	read := tx.reads[string(key)]
	if tx.handovers == handoversMax || !read.conflicts || !read.cached {
		return
	}
	h := &handover{fullKey: fullKey, revision: revision, count: tx.handovers + 1}
	switch {
	case w.Kind == shard.KindPut && w.ttl == 0: // the lease of a TTL is not kept
		h.value = KeyValue{Value: bytes.Clone(w.Value), Revision: revision, KeyMeta: read.stored.AfterPut(revision, w.Lease)}
	case w.Kind != shard.KindDelete:
		return
	}
	c.left = h
}
