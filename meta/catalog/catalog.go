package catalog

import (
	"errors"
	"fmt"
	"time"

	"github.com/kiloraft/kiloraft/internal/env"
	"github.com/kiloraft/kiloraft/network/retry"
	"github.com/kiloraft/kiloraft/shard"
)

// KV carries out one command on the shard that covers its key. It calls done exactly once,
// perhaps before Do returns. The caller may keep the result's slices. cancel gives up waiting
// and makes done be called if it was not.
type KV interface {
	Do(cmd shard.Command, timeout time.Duration, done func(shard.Result, error)) (cancel func())
}

const (
	// attemptTimeout bounds one command.
	attemptTimeout = 5 * time.Second
	// attemptsMax bounds the failed commands plus the lost races of one request.
	attemptsMax = 8
)

// Catalog reads and writes the meta shard's records. It is safe for concurrent use.
type Catalog struct {
	kv    KV
	env   env.Env
	queue env.Queue
}

// New returns a catalog over kv. All results arrive in steps on queue. The caller may use queue for
// what these steps work on.
func New(kv KV, e env.Env, queue env.Queue) *Catalog {
	return &Catalog{kv: kv, env: e, queue: queue}
}

// request is one call of a catalog's method, with its attempts. It is a chain of steps, of which
// only the current one uses it.
type request struct {
	c        *Catalog
	what     string // for errors, like "registering node 3"
	failures int
	attempt  func()      // begins the next attempt
	end      func(error) // reports that the request has failed
}

// run makes the first attempt. A failed command leads to another one, after a pause.
func (r *request) run(attempt func()) {
	r.attempt = attempt
	attempt()
}

// do carries out one command. done is called only if it succeeds.
func (r *request) do(cmd shard.Command, done func(shard.Result)) {
	r.c.kv.Do(cmd, attemptTimeout, func(res shard.Result, err error) {
		r.c.queue.Submit(func() {
			if err != nil {
				r.failed(err)
				return
			}
			done(res)
		})
	})
}

// get reads the value of key; nil if there is none. Records are never empty.
func (r *request) get(key []byte, done func(value []byte)) {
	r.do(shard.Command{Kind: shard.KindGet, Key: key}, func(res shard.Result) {
		if !res.Found {
			done(nil)
			return
		}
		done(res.Value)
	})
}

// failed ends the request with err, or arranges for the next attempt.
func (r *request) failed(err error) {
	r.failures++
	if isPermanent(err) || r.failures >= attemptsMax {
		r.end(fmt.Errorf("%s: %w", r.what, err))
		return
	}
	r.c.env.AfterFunc(retry.Jitter(backoff.Pause(r.failures-1), r.c.env.Uint64()), r.c.queue, r.attempt)
}

// isPermanent reports whether another attempt would fail as well. ErrUndetermined is not
// permanent, because every request is safe to repeat.
func isPermanent(err error) bool {
	var invalid *shard.InvalidError
	return errors.As(err, &invalid) || errors.Is(err, shard.ErrMalformed)
}

var backoff = retry.Backoff{Min: 50 * time.Millisecond, Max: 2 * time.Second}

// change reads a record, changes it and writes it back:
//
//	old = read the record
//	loop:
//		new = edit(old)
//		compare-and-put from old to new
//		if another writer was first: old = the value in the answer; next round, without a pause
//		if the command failed:       pause, read the record; next round
//
// edit gets the record's value, nil if there is none. It returns the new value, or nil to leave
// the record as it is. It runs once per round, so it must not keep state from an earlier one. An
// error of edit ends the request; the record stays as it is. done gets the value that the record
// has then.
func (r *request) change(key []byte, edit func(old []byte) (value []byte, err error), done func(value []byte)) {
	r.changeAfter(func(round func(old []byte)) { r.get(key, round) }, key, nil, edit, done)
}

// changeAfter is change with a read of its own. read passes the record's value on, nil if there is
// none, or ends the request. If known is not nil, the first round takes it as the value and reads nothing.
func (r *request) changeAfter(read func(round func(old []byte)), key, known []byte, edit func(old []byte) (value []byte, err error), done func(value []byte)) {
	var round func(old []byte)
	round = func(old []byte) {
		value, err := edit(old)
		switch {
		case errors.Is(err, shard.ErrMalformed):
			r.failed(err)
			return
		case err != nil:
			r.end(err)
			return
		case value == nil:
			done(old)
			return
		}
		cmd := shard.Command{Kind: shard.KindCompareAndPut, Key: key, Expect: old, ExpectAbsent: old == nil, Value: value}
		r.do(cmd, func(res shard.Result) {
			if res.Found {
				done(value)
				return
			}
			if r.failures++; r.failures >= attemptsMax {
				r.end(fmt.Errorf("%s: %d other writers were faster: %w", r.what, r.failures, shard.ErrBusy))
				return
			}
			if len(res.Value) == 0 {
				r.attempt() // the record is gone, and read may know why
				return
			}
			round(res.Value)
		})
	}
	r.attempt = func() { read(round) }
	if known != nil {
		round(known)
		return
	}
	r.attempt()
}

// readRecord reads one record. decode gets nil if there is none.
func readRecord[T any](c *Catalog, what string, key []byte, decode func([]byte) (T, error), done func(T, error)) {
	r := &request{c: c, what: what, end: func(err error) { done(*new(T), err) }}
	r.run(func() { r.get(key, func(value []byte) { done(decode(value)) }) })
}

// changeRecord is request.change for a caller that wants the record decoded, before and afterwards.
func changeRecord[T any](c *Catalog, what string, key []byte, decode func([]byte) (T, error), edit func(old T) ([]byte, error), done func(T, error)) {
	r := &request{c: c, what: what, end: func(err error) { done(*new(T), err) }}
	r.change(key, func(value []byte) ([]byte, error) {
		old, err := decode(value)
		if err != nil {
			return nil, err
		}
		return edit(old)
	}, func(value []byte) { done(decode(value)) })
}
