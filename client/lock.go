package client

// A lock is a queue of keys. Each call of Lock puts a key of its own under the lock's name, with its session's lease.
//
// Invariant: the key that was created first holds the lock. Revisions grow, so nobody can get ahead of a key that
// exists. One snapshot without an earlier key therefore proves that the lock is held, until the own key is deleted.
// The mutexes and elections of etcd's clients follow the same rule with the same keys.
//
// A waiter watches the key just before its own, so a release wakes one waiter. That waiter reads the queue again: its
// predecessor may have given up without ever holding the lock.

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"
)

// Lock is a lock that was acquired, or the term of a leader that was elected. It is safe for concurrent use.
//
// A process may pause between a look at Err and what it does next. Guard and Revision protect against that.
type Lock struct {
	session  *Session
	key      []byte
	revision Revision // of the key; set before queued is closed

	ctx     context.Context // ends when the lock is released, given up or lost
	end     context.CancelCauseFunc
	queued  chan struct{}
	left    chan struct{} // closed when run has returned
	leftErr error         // why the key may be left to the lease

	unlocker atomic.Pointer[Client] // of the last Unlock, for whose report the delete counts
}

const (
	lockBackoff = 100 * time.Millisecond
	// leaveTimeout is how long a failed call waits for the removal of its key.
	leaveTimeout = time.Second
)

// Lock waits until it has acquired the lock with a name. Callers get it in the order of their arrival. It is not
// reentrant: two calls with one session exclude each other, too. ctx bounds only this call. The lock is held until
// Unlock, or until the session ends.
//
// The name has 1 to 8,000 bytes. The lock excludes a mutex of etcd's clients with the same name. Keep no data under the
// name and a slash: each handover reads all keys there, and one with a lease and no further slash counts as a waiter.
//
// The error wraps the context's, the session's, ErrLockLost, or that of a read or write. A call that fails leaves the
// queue. It waits up to a second for that, unless a request has timed out, and then goes on in the background.
func (s *Session) Lock(ctx context.Context, name string) (_ *Lock, err error) {
	c, report := s.c.observe(ctx, "Session.Lock")
	defer report.end(&err)
	return s.acquire(ctx, c, "lock", name, nil)
}

func (s *Session) acquire(ctx context.Context, c *Client, op, name string, value []byte) (*Lock, error) {
	prefix, err := queuePrefix(name)
	if err = cmp.Or(err, ctx.Err(), s.Err()); err != nil {
		return nil, queueError(op, name, err)
	}
	l := &Lock{session: s, key: slices.Concat(prefix, []byte(rand.Text())), queued: make(chan struct{}), left: make(chan struct{})}
	l.ctx, l.end = context.WithCancelCause(s.ctx)
	go l.run(c, bytes.Clone(value))
	keep := context.AfterFunc(ctx, func() { l.end(ctx.Err()) })
	behind, err := l.awaitTurn(c, prefix)
	if !keep() {
		err = ctx.Err()
	}
	if err = cmp.Or(l.Err(), err); err == nil {
		return l, nil
	}
	l.end(err)
	switch {
	case err == ctx.Err() && !behind: // the call has waited for the cluster, and not for a holder
		err = l.gaveUp(c, err)
	case errors.As(err, new(*GaveUpError)): // a request has taken the whole timeout
		return nil, queueError(op, name, err)
	}
	select {
	case <-l.left:
	case <-time.After(leaveTimeout):
	case <-c.expired():
	}
	return nil, queueError(op, name, err)
}

// gaveUp returns the error of a call that has stopped waiting for a write of the lock's key.
func (l *Lock) gaveUp(c *Client, cause error) error {
	span, err := c.keys.keySpan(l.key)
	if err != nil {
		return err
	}
	return c.gaveUp(span, cause)
}

// run puts the key, watches it until the lock ends, and deletes it. An undetermined put is repeated until its outcome is
// known, also if the caller has gone. Otherwise it could take effect after the delete, and block the queue as long as
// the session lives.
func (l *Lock) run(c *Client, value []byte) {
	defer close(l.left)
	s := l.session
	op, err := c.NewOperation(l.ctx)
	put := func(ctx context.Context) (err error) {
		l.revision, err = c.Put(ctx, l.key, value, WithLease(s.id), WithOperation(op))
		if errors.Is(err, ErrLeaseNotFound) {
			return errSessionRevoked
		}
		if gaveUp := withoutEffect(err); gaveUp != nil { // the caller does not wait for the repetitions
			l.end(gaveUp)
		}
		return err
	}
	if err == nil {
		err = put(l.ctx)
	}
	if errors.Is(err, ErrUndetermined) {
		err = s.retry(put)
	} else if err != nil { // there is no key
		l.end(err)
		return
	}
	if err == nil {
		close(l.queued)
		err = cmp.Or(c.awaitChange(l.ctx, KeyValue{Key: l.key, Revision: l.revision}, l.revision), ErrLockLost)
	}
	l.end(err)
	l.leftErr = s.retry(func(ctx context.Context) error {
		_, err := cmp.Or(l.unlocker.Load(), c).Delete(ctx, l.key)
		return err
	})
}

// retry repeats a write until it succeeds, cannot succeed, or the session ends.
func (s *Session) retry(write func(context.Context) error) error {
	for {
		err := write(s.ctx)
		if err == nil || errors.Is(err, ErrSessionLost) || errors.As(err, new(*InvalidError)) || errors.As(err, new(*DeniedError)) || errors.As(err, new(*OutcomeLostError)) {
			return err
		}
		select {
		case <-s.Done():
			return s.Err()
		case <-time.After(lockBackoff):
		}
	}
}

// awaitTurn returns nil when the key is the first of its queue. behind says that it has seen another key before it.
func (l *Lock) awaitTurn(c *Client, prefix []byte) (behind bool, err error) {
	select {
	case <-l.queued:
	case <-l.Done():
		return false, l.Err()
	}
	for ; ; behind = true {
		queue, at, err := c.readQueue(l.ctx, prefix)
		place := slices.IndexFunc(queue, func(kv KeyValue) bool { return kv.Revision == l.revision })
		switch {
		case err != nil || place == 0:
			return behind, err
		case place < 0:
			return behind, ErrLockLost
		}
		if err := c.awaitChange(l.ctx, queue[place-1], at); err != nil {
			return true, err
		}
	}
}

// awaitChange returns nil when a row, which was current at a revision, has been deleted or overwritten.
func (c *Client) awaitChange(ctx context.Context, row KeyValue, at Revision) error {
	for {
		w, err := c.Watch(ctx, WatchOptions{Key: row.Key, From: at + 1})
		if err != nil {
			return err
		}
		_, err = w.Next()
		if w.Close(); !errors.Is(err, ErrCompacted) {
			return err
		}
		rows, _, err := c.ScanPage(ctx, ScanOptions{Start: row.Key, End: append(bytes.Clone(row.Key), 0), KeysOnly: true, At: &at})
		if err != nil || len(rows) == 0 || rows[0].Revision != row.Revision {
			return err
		}
	}
}

// readQueue returns a snapshot of a queue, beginning with the holder.
func (c *Client) readQueue(ctx context.Context, prefix []byte) (queue []KeyValue, at Revision, err error) {
	for {
		// Another client may compact the snapshot's revision between two pages.
		if queue, at, err = c.scanQueue(ctx, prefix); !errors.Is(err, ErrCompacted) {
			return queue, at, err
		}
	}
}

func (c *Client) scanQueue(ctx context.Context, prefix []byte) (queue []KeyValue, at Revision, err error) {
	for kv, err := range c.Scan(ctx, ScanOptions{Start: prefix, End: PrefixEnd(prefix), At: &at}) {
		if err != nil {
			return nil, 0, err
		}
		if isQueued(prefix, kv) {
			queue = append(queue, kv)
		}
	}
	slices.SortFunc(queue, byCreation)
	return queue, at, nil
}

func byCreation(a, b KeyValue) int { return cmp.Compare(a.CreateRevision, b.CreateRevision) }

// isQueued reports whether a key with a queue's prefix belongs to it. The queue of "a" does not contain that of "a/b".
func isQueued(prefix []byte, kv KeyValue) bool {
	return kv.Lease != 0 && !slices.Contains(kv.Key[len(prefix):], '/')
}

func queuePrefix(name string) ([]byte, error) {
	if name == "" || len(name) > 8000 {
		return nil, &InvalidError{Field: "name", Reason: "must have 1 to 8,000 bytes"}
	}
	return []byte(name + "/"), nil
}

func queueError(op, name string, err error) error {
	if inner, ok := errors.AsType[*OpError](err); ok {
		err = inner.Err
	}
	return &OpError{Op: op, Key: []byte(name), Err: err}
}

// Revision returns a fencing token: every later holder of the lock has a larger one. Send it with requests to other
// systems, and let them refuse one that is below the largest that they have seen.
func (l *Lock) Revision() Revision { return l.revision }

// Guard returns a condition for a Batch or for Tx.Guard. It holds only as long as nobody else can have acquired the
// lock. It names the lock's key for any client of the cluster, whatever its namespace.
func (l *Lock) Guard() Compare {
	return Compare{Key: bytes.Clone(l.key), If: IfRevision(l.revision), keys: l.session.c.keys}
}

// Done returns a channel that is closed when the lock is released or lost. If the lease expires, that is before the
// next holder begins; see Session.Done. If somebody else revokes the lease or deletes the key, it may be after.
func (l *Lock) Done() <-chan struct{} { return l.ctx.Done() }

// Err returns nil while the lock is held. Afterwards it returns ErrUnlocked, ErrLockLost, the error of the session, or
// the reason why the lock's key could not be watched.
func (l *Lock) Err() error {
	_ = l.session.Err() // ends a session whose time is over, and with it l.ctx
	return context.Cause(l.ctx)
}

// Unlock releases the lock, and returns when the next waiter can acquire it. If ctx ends or Options.Timeout passes
// first, the release goes on in the background. If the session has ended, the error is the session's, and the lock goes
// with the lease. Unlock never affects another holder, and may be called again.
func (l *Lock) Unlock(ctx context.Context) (err error) {
	c, report := l.session.c.observe(ctx, "Lock.Unlock")
	defer report.end(&err)
	l.unlocker.Store(c)
	l.end(ErrUnlocked)
	select {
	case <-l.left:
		err = l.leftErr
	case <-ctx.Done():
		err = l.stillLeaving(c, ctx.Err())
	case <-c.expired():
		err = l.stillLeaving(c, context.DeadlineExceeded)
	}
	if err == nil {
		return nil
	}
	return queueError("unlock", string(l.key[:bytes.LastIndexByte(l.key, '/')]), err)
}

func (l *Lock) stillLeaving(c *Client, cause error) error {
	return fmt.Errorf("%w; the release goes on in the background", l.gaveUp(c, cause))
}
