package sim

import (
	"errors"
	"sync"
	"time"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/shard"
)

// Recorder records the history of clients of real processes. It runs the checks of the simulation
// that do not need the logs. Its times are logical: an operation that has returned comes before
// every operation that is called later.
//
// Recorder is safe for concurrent use. An Op, MultiOp or RevisionRead belongs to one goroutine
// until it is handed back.
type Recorder struct {
	mu      sync.Mutex
	history History
}

// Begin records the call of an operation on one key, or of an allocation.
func (r *Recorder) Begin(o *Op) *Op {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.history.Begin(o)
}

// End records the return of an operation. The caller has stored the result in o. A failed read
// says nothing, except that a key was not found.
func (r *Recorder) End(o *Op, err error) {
	outcome := classify(err)
	if o.Kind == shard.KindGet || o.Kind == shard.KindAllocate {
		if outcome = refused; err == nil || errors.Is(err, client.ErrNotFound) {
			outcome = done
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.history.End(o, outcome)
}

// BeginMultiOp records the call of a batch.
func (r *Recorder) BeginMultiOp(c *MultiOp) *MultiOp {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.history.BeginMultiOp(c)
}

// EndMultiOp records the return of a batch. The caller has stored the result in c.
func (r *Recorder) EndMultiOp(c *MultiOp, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.history.EndMultiOp(c, classify(err))
}

// AddReads records reads at a revision that have returned.
func (r *Recorder) AddReads(all ...*RevisionRead) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, s := range all {
		r.history.AddRead(s)
	}
}

// Keys returns the number of keys with a history.
func (r *Recorder) Keys() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.history.keys())
}

// Check returns an error unless all recorded operations could have happened on one copy of the
// data. timeout bounds the search for one key; if it is exceeded, the error wraps ErrUnknown.
// Operations that have not returned count as undetermined.
func (r *Recorder) Check(timeout time.Duration) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.history.Check(timeout)
}
