package ratelimit

import (
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kiloraft/kiloraft/access/limits"
	"github.com/kiloraft/kiloraft/shard"
)

// Limiter has the buckets of a node. It is safe for concurrent use. A nil *Limiter admits everything.
type Limiter struct {
	now   func() time.Duration
	log   *slog.Logger
	table atomic.Pointer[table] // nil while no limit has a rate

	// mu guards all buckets. With a lock for each, a request could not take from all of its buckets or from none.
	mu sync.Mutex
}

// New returns a limiter without limits. now is a monotonic clock.
func New(now func() time.Duration, log *slog.Logger) *Limiter { return &Limiter{now: now, log: log} }

// Set replaces the limits. A limit keeps its counts, and its tokens unless its rate has changed. A new one is full.
func (l *Limiter) Set(set *limits.Set) {
	l.mu.Lock()
	defer l.mu.Unlock()
	known := map[limits.Target]*meter{}
	if t := l.table.Load(); t != nil {
		for _, m := range t.meters {
			known[m.target] = m
		}
	}
	var meters []*meter
	for _, limit := range set.All() {
		if limit.Rate == 0 {
			continue
		}
		m := known[limit.Target]
		if m == nil {
			m = &meter{target: limit.Target}
		}
		if m.rate != limit.Rate {
			m.reset(limit.Rate, l.now())
		}
		meters = append(meters, m)
	}
	if meters == nil {
		l.table.Store(nil)
		return
	}
	l.table.Store(newTable(meters))
}

// Begin returns an empty charge for a user, which is "" for a caller that is none. It returns false if no limit has a rate.
func (l *Limiter) Begin(user string) (c Charge, ok bool) {
	if l == nil {
		return Charge{}, false
	}
	t := l.table.Load()
	if t == nil {
		return Charge{}, false
	}
	index, limited := t.users[user]
	if !limited {
		index = none
	}
	return Charge{limiter: l, table: t, user: index}, true
}

// Refusal is the error of a request that exceeds a rate.
type Refusal struct {
	shard.RateLimitError
	// Flooded: the limit has refused many requests within this second, so its callers do not back off.
	Flooded bool
}

// Unwrap returns the *shard.RateLimitError.
func (r *Refusal) Unwrap() error { return &r.RateLimitError }

// refuseLocked returns the refusal of a limit, and whether the log should have it.
func refuseLocked(m *meter, wait, now time.Duration) (r *Refusal, logDue bool) {
	if logDue = m.total.refused == 0 || now >= m.nextLog; logDue {
		m.nextLog = now + logInterval
	}
	cause := shard.RateLimitError{Prefix: m.target.Prefix, User: m.target.User, Rate: m.rate, RetryAfter: wait}
	return &Refusal{RateLimitError: cause, Flooded: m.refuse(now)}, logDue
}

// Use is what one limit has seen on this node.
type Use struct {
	limits.Target
	Rate uint64
	// Charged counts tokens, and Refused requests, since the node has had the limit. Of several limits that lack a token, the one with
	// the longest wait counts the refusal.
	Charged, Refused uint64
	// The same as averages over the last windowSeconds.
	ChargedPerSecond, RefusedPerSecond float64
}

// Uses returns the use of every limit with a rate, in the order of limits.Set.All.
func (l *Limiter) Uses() []Use {
	if l == nil {
		return nil
	}
	t := l.table.Load()
	if t == nil {
		return nil
	}
	uses := make([]Use, len(t.meters))
	l.mu.Lock()
	defer l.mu.Unlock()
	now := l.now()
	for i, m := range t.meters {
		uses[i] = m.use(now)
	}
	return uses
}
