package dnscache

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"

	"github.com/kiloraft/kiloraft/internal/loglimit"
)

const (
	// entriesMax bounds a cache, which forgets the name that was least recently used.
	entriesMax = 4096
	// delayMax is how much longer than usual a lookup may take before the last answer is used. A connection can need
	// a lookup on each side, and package links expects it to work within 400 ms.
	delayMax = 100 * time.Millisecond
	// retryInterval is the age at which a lookup is presumed lost. Until then, all callers share it.
	retryInterval = time.Second
	// confirmInterval is the pause before confirm repeats a lookup that has failed.
	confirmInterval = 250 * time.Millisecond
	// lookupTimeout lets the system try three name servers, for 5 seconds each.
	lookupTimeout = 15 * time.Second
	// warningInterval is the least time between two warnings about one name.
	warningInterval = time.Minute
)

var errSlow = errors.New("no response in time")

// cache has the last answers for one type of record.
type cache[T any] struct {
	resolve  func(ctx context.Context, name string, last []T) ([]T, error) // it does not change the last answer
	warnings *loglimit.Limit                                               // by name

	mu      sync.Mutex // guards the fields of all entries
	entries *lru.Cache[string, *entry[T]]
}

type entry[T any] struct {
	answer  []T
	askedAt time.Time     // when the lookup of answer began
	latency time.Duration // of the last lookup; 0 if that was lost or has failed
	pending *lookup       // the newest lookup, until it ends

	confirmedAt time.Time // when the last lookup began that has given an answer, or "no such host"
	deleted     error     // of that lookup
}

type lookup struct {
	began, due time.Time
	done       chan struct{}
	err        error // valid once done is closed
}

func newCache[T any](resolve func(context.Context, string, []T) ([]T, error)) *cache[T] {
	entries, _ := lru.New[string, *entry[T]](entriesMax) // fails only for a size below 1
	return &cache[T]{resolve: resolve, warnings: loglimit.New(1, warningInterval), entries: entries}
}

// get looks up a name, and returns its last answer if the lookup fails or is overdue.
func (c *cache[T]) get(ctx context.Context, name string, log *slog.Logger) (answer []T, stale bool, err error) {
	e, l, known := c.begin(name)
	var overdue <-chan time.Time
	if known {
		overdue = time.After(time.Until(l.due))
	}
	select {
	case <-l.done:
		err = l.err
	case <-overdue:
		err = errSlow
	case <-ctx.Done():
		return nil, false, fmt.Errorf("DNS lookup of %s: %w", name, ctx.Err())
	}

	c.mu.Lock()
	answer = slices.Clone(e.answer)
	c.mu.Unlock()
	if err != nil && len(answer) > 0 {
		if _, ok := c.warnings.Allow(name, time.Now()); ok {
			log.Warn("DNS lookup failed; using the last known answer", "name", name, "answer", answer, "err", err)
		}
		return answer, true, nil
	}
	return answer, false, err
}

// confirm repeats the lookup of a known name until DNS gives a definite answer, or ctx ends. It returns an error if the
// last definite answer is that the name does not exist.
func (c *cache[T]) confirm(ctx context.Context, name string) error {
	e, first, known := c.begin(name)
	if !known {
		return nil // nothing stale can be dialled
	}
	for l := first; ; _, l, _ = c.begin(name) {
		pause, cancel := context.WithTimeout(ctx, confirmInterval)
		select {
		case <-l.done:
		case <-pause.Done():
		}
		c.mu.Lock()
		confirmed, deleted := !e.confirmedAt.Before(first.began), e.deleted
		c.mu.Unlock()
		if !confirmed {
			<-pause.Done()
		}
		cancel()
		if confirmed || ctx.Err() != nil {
			return deleted
		}
	}
}

// begin returns a recent lookup of a name that has not ended, or a new one. known reports whether there is an answer.
func (c *cache[T]) begin(name string) (e *entry[T], l *lookup, known bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	e, ok := c.entries.Get(name)
	if !ok {
		e = new(entry[T])
		c.entries.Add(name, e)
	}
	if now := time.Now(); e.pending == nil || now.Sub(e.pending.began) >= retryInterval {
		e.pending = &lookup{began: now, due: now.Add(e.latency + delayMax), done: make(chan struct{})}
		e.latency = 0
		go c.run(name, e, e.pending, e.answer)
	}
	return e, e.pending, len(e.answer) > 0
}

// run performs a lookup, and stores its answer unless a later lookup has overtaken it.
func (c *cache[T]) run(name string, e *entry[T], l *lookup, last []T) {
	ctx, cancel := context.WithTimeout(context.Background(), lookupTimeout)
	defer cancel()
	answer, err := c.resolve(ctx, name, last)

	c.mu.Lock()
	defer c.mu.Unlock()
	if err == nil && !l.began.Before(e.askedAt) {
		e.answer, e.askedAt = answer, l.began
		if took := time.Since(l.began); took < retryInterval {
			e.latency = took
		}
	}
	if (err == nil || isNotFound(err)) && !l.began.Before(e.confirmedAt) {
		e.confirmedAt, e.deleted = l.began, err
	}
	if e.pending == l {
		e.pending = nil
	}
	l.err = err
	close(l.done)
}
