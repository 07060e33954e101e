package replica

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/kiloraft/kiloraft/internal/env"
	"github.com/kiloraft/kiloraft/shard"
)

// lateShards has the shards that have let a validation wait (validate.go). The node's transactions prepare such a shard
// until it has answered again, so a shard without a quorum holds up one batch of other writes, and not each. It is only
// advice.
type lateShards struct {
	count atomic.Int32 // is loaded without mu

	mu    sync.Mutex
	since map[string]time.Duration // by the start of the span
}

const (
	lateShardsMax = 4096        // bounds what splits and merges leave behind
	lateTimeMin   = time.Second // bounds how often a slow shard holds up a batch
)

func (l *lateShards) add(span shard.Span, now time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.since == nil || len(l.since) == lateShardsMax {
		l.since = make(map[string]time.Duration)
	}
	l.since[string(span.Start)] = now
	l.count.Store(int32(len(l.since)))
}

func (l *lateShards) has(span shard.Span) bool {
	if l.count.Load() == 0 {
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	_, late := l.since[string(span.Start)]
	return late
}

// prepared is called when a shard has answered a prepare.
func (l *lateShards) prepared(span shard.Span, e env.Env) {
	if l.count.Load() == 0 {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if since, late := l.since[string(span.Start)]; late && e.Now()-since >= lateTimeMin {
		delete(l.since, string(span.Start))
		l.count.Store(int32(len(l.since)))
	}
}
