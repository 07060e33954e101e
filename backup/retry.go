package backup

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kiloraft/kiloraft/backup/location"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/network/retry"
)

const (
	// oncePatience is how long a single backup repeats a call that the cluster fails.
	oncePatience = time.Minute
	// backoffGrowthMax is the longest pause between two attempts, in units of the first.
	backoffGrowthMax = 32
)

// retrier repeats what fails, and knows what is failing. It is safe for concurrent use.
type retrier struct {
	log     *slog.Logger
	backoff time.Duration // the first pause
	// forever is set once a continuous backup has started. From then on no failure ends it.
	forever atomic.Bool

	mu       sync.Mutex
	failures []*failure // the oldest first
}

// failure is a call that is being repeated.
type failure struct {
	task string
	err  error
}

// do calls try until it succeeds or ctx ends. task says what try does: "list the leases". A broken chain and a lost record are final.
func (r *retrier) do(ctx context.Context, task string, try func(context.Context) error) error {
	f, began := &failure{task: task}, time.Now()
	backoff := retry.Backoff{Min: r.backoff, Max: backoffGrowthMax * r.backoff}
	err := retry.Do(ctx, backoff, func() (again bool, err error) {
		switch err = try(ctx); {
		case ctx.Err() != nil && err != nil:
			err = context.Cause(ctx)
		case err == nil, isBreak(err), errors.Is(err, errRecordLost):
		case errors.Is(err, client.ErrClosed), errors.Is(err, location.ErrTooLarge),
			!r.forever.Load() && (retry.IsFinal(err) || time.Since(began) > oncePatience):
			err = fmt.Errorf("%s: %w", task, err)
		default:
			r.failed(f, err)
			again = true
		}
		return again, err
	})
	r.ended(f, err)
	return err
}

// failed records the newest error of a call. Only the first failure of a task is logged.
func (r *retrier) failed(f *failure, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.isFailingLocked(f.task) {
		r.log.Warn("cannot "+f.task+"; retrying", "error", err)
	}
	if f.err == nil {
		r.failures = append(r.failures, f)
	}
	f.err = err
}

// ended forgets a call that has succeeded, or is given up with err.
func (r *retrier) ended(f *failure, err error) {
	if f.err == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.failures = slices.DeleteFunc(r.failures, func(other *failure) bool { return other == f })
	if err == nil && !r.isFailingLocked(f.task) {
		r.log.Info("can " + f.task + " again")
	}
}

func (r *retrier) isFailingLocked(task string) bool {
	return slices.ContainsFunc(r.failures, func(f *failure) bool { return f.task == task })
}

// trouble describes the oldest failure, or is empty.
func (r *retrier) trouble() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.failures) == 0 {
		return ""
	}
	return fmt.Sprintf("cannot %s: %v", r.failures[0].task, r.failures[0].err)
}

// patientLocation repeats the writes of a continuous backup until the location is back. The writer blocks meanwhile, and that
// bounds the memory: later events wait on the nodes.
type patientLocation struct {
	location.Location
	retry *retrier
}

func (l patientLocation) Put(ctx context.Context, name string, content []byte) error {
	if !l.retry.forever.Load() {
		return l.Location.Put(ctx, name, content)
	}
	return l.retry.do(ctx, "write the backup", func(ctx context.Context) error { return l.Location.Put(ctx, name, content) })
}
