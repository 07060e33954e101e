package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/network/retry"
)

// Transact calls f with a transaction, and commits that when f returns nil. It returns the revision of the commit, or 0
// if f wrote nothing. Tx.Commit has the limits.
//
// After ErrConflict or ErrCompacted it calls f again with a new transaction, until ctx ends or the limit of
// Tx.SetMaxAttempts is reached. So f should have no effects but those through tx, or look at Tx.Attempt. Conflicts are
// found when f returns: keep f short, and read no more than it needs. If f is slow and its keys are busy, call
// Tx.ReserveOnConflict in it.
//
// An error that f returns is returned as it is. After an error, or a panic of f, nothing is written. The
// exception is ErrUndetermined from the commit itself: it may have taken effect, and f is not called again.
//
// If ctx ends after conflicts, the error says so, and the Key of its OpError is that of the last conflict. An error of
// f that wraps the error of ctx is then wrapped in this one.
func (c *Client) Transact(ctx context.Context, f func(tx *Tx) error) (Revision, error) {
	c, report := c.observe(ctx, "Transact")
	revision, err := c.transact(ctx, f)
	report.end(&err) // not deferred, or a panic of f would look like a success
	return revision, err
}

func (c *Client) transact(ctx context.Context, f func(tx *Tx) error) (Revision, error) {
	repeats := repetition{contenders: &c.contenders}
	defer repeats.leave()
	var reservations reserver
	defer reservations.release(ctx, c) // f may panic
	tx := &Tx{c: c, ctx: ctx, attempt: 1, managed: true}
	var last *conflict
	for {
		c.report.setAttempts(tx.attempt)
		began := time.Now()
		revision, conflict, err := tx.run(f, func() {
			if reservations.took = time.Since(began); !reservations.holds() {
				repeats.giveWay(tx, reservations.took)
			}
		})
		reservations.release(ctx, c)
		if conflict != nil {
			reservations.noteConflict(tx, conflict)
		}
		switch {
		case conflict == nil && last != nil && ctx.Err() != nil && errors.Is(err, ctx.Err()):
			return 0, reservations.advise(last.explain(ctx, err, tx.attempt-1))
		case conflict == nil:
			repeats.committed(tx, revision)
			return revision, err
		case tx.maxAttempts > 0 && tx.attempt >= tx.maxAttempts:
			err = fmt.Errorf("%w (%s)", conflict.cause, words.Plural(tx.attempt, "attempt"))
			return 0, reservations.advise(&OpError{Op: "transact", Key: conflict.key, Err: err})
		}
		next := &Tx{c: c, ctx: ctx, attempt: tx.attempt + 1, managed: true, maxAttempts: tx.maxAttempts,
			age: cmp.Or(tx.age, tx.snapshot)}
		repeats.wait(next, conflict, time.Since(began))
		reservations.reserve(next)
		if ctx.Err() != nil {
			return 0, reservations.advise(conflict.explain(ctx, ctx.Err(), tx.attempt))
		}
		tx, last = next, conflict
	}
}

// explain returns the error of a Transact whose context has ended, after x was the last of some conflicts. err is how
// that end was noticed.
func (x *conflict) explain(ctx context.Context, err error, conflicts int) error {
	cause := err
	if failed, ok := err.(*OpError); ok { // its key is the one at which the attempt happened to be
		cause = failed.Err
	}
	switch {
	case cause == ctx.Err():
		cause = &GaveUpError{Cause: cause, Attempts: conflicts, Last: x.cause}
	case x.cause == ErrConflict: // its text would advise a retry, although the commit may have taken effect
		cause = fmt.Errorf("%w, after %s", cause, words.Plural(conflicts, "conflict"))
	default:
		return err
	}
	return &OpError{Op: "transact", Key: x.key, Err: cause}
}

// SetMaxAttempts makes Transact call its function at most n times; 0: until its context ends. If the last attempt
// conflicts too, the error is ErrConflict. A transaction of Begin has one attempt anyway.
func (tx *Tx) SetMaxAttempts(n int) {
	switch {
	case tx.ended.Load(): // too late
	case n < 0:
		_ = tx.fail(&OpError{Op: "transact", Err: &InvalidError{Field: "limit of attempts", Reason: "is negative"}})
	default:
		tx.maxAttempts = n
	}
}

// run calls the function and commits. The conflict is nil unless another attempt may succeed.
func (tx *Tx) run(f func(*Tx) error, beforeCommit func()) (revision Revision, x *conflict, err error) {
	failure := tx.call(f)
	if failure == nil {
		beforeCommit()
		revision, x, err = tx.commit("transact")
	} else {
		err = tx.err
	}
	if errors.Is(err, ErrCompacted) {
		x = &conflict{cause: ErrCompacted}
	}
	return revision, x, cmp.Or(failure, err)
}

func (tx *Tx) call(f func(*Tx) error) error {
	defer tx.ended.Store(true) // also if f panics
	return f(tx)
}

const (
	// queueWaitMax bounds the wait behind other transactions, which may be slow. After it the transaction tries once
	// more, and keeps its place.
	queueWaitMax = time.Second
	// The bound of the pause between two attempts doubles from min to max.
	conflictPauseMin = time.Millisecond
	conflictPauseMax = 64 * conflictPauseMin
)

// repetition decides when the attempts of one transaction begin.
//
// If many transactions want the same keys, each that is repeated at once makes the others fail. So those of one client
// queue up (contenders.go). The first of a queue, and a transaction that has none, can only lose to transactions that
// do not wait for it. It spreads its attempts by random pauses.
type repetition struct {
	contenders *contenders
	place      *contender // nil: the transaction is in no queue
	losses     int        // attempts in a row that have failed although no transaction was ahead
}

// wait returns when the next attempt should begin, or its context has ended. took is the time of the last attempt.
func (r *repetition) wait(next *Tx, x *conflict, took time.Duration) {
	if r.place != nil && !r.place.overlaps(x.contended) {
		r.leave()
	}
	if r.place == nil && !isEmpty(x.contended) {
		r.place = r.contenders.join(x.contended)
	}
	waitMax := next.spareTime(took)
	if r.place != nil && !r.place.leads {
		r.losses = 0
		r.place.await(next, x, waitMax)
		return
	}
	r.losses++
	if r.losses > 1 {
		bound := retry.Backoff{Min: conflictPauseMin, Max: conflictPauseMax}.Pause(r.losses)
		_ = retry.Sleep(next.ctx, min(rand.N(bound), waitMax)) // the caller looks at the context
	}
}

// spareTime returns how long a transaction may wait. That leaves time for an attempt, also for a slower one.
func (tx *Tx) spareTime(took time.Duration) time.Duration {
	spare := queueWaitMax
	if tx.c.timeout > 0 {
		spare = min(spare, tx.c.timeout)
	}
	if deadline, ok := tx.ctx.Deadline(); ok {
		spare = min(spare, (time.Until(deadline)-took)/2)
	}
	return spare
}

// giveWay delays the commit of a transaction that would overtake a queue, by as long as its function took. Otherwise a
// caller that updates one key in a loop could win every time, because a loser learns of its conflict later.
func (r *repetition) giveWay(tx *Tx, took time.Duration) {
	if r.place == nil && tx.err == nil && tx.hasWritten() && r.contenders.haveKeyOf(tx) {
		_ = retry.Sleep(tx.ctx, min(took, tx.spareTime(took))) // the commit looks at the context
	}
}

// committed lets the next transaction of the queue begin with what tx has written. revision is 0 if that is nothing.
func (r *repetition) committed(tx *Tx, revision Revision) {
	if r.place != nil && revision != 0 {
		r.place.bequeath(tx, revision)
	}
}

func (r *repetition) leave() {
	if r.place != nil {
		r.contenders.leave(r.place)
		r.place = nil
	}
}
