package refusals

import (
	"errors"
	"sync"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

// Kind is a reason for refusals. Reports have its number, so new kinds go to the end.
type Kind uint32

// The kinds.
const (
	None Kind = iota // the error is no refusal by a limit
	AnswerTooLarge
	RequestTooLarge
	TooManyOperations
	NoMemory // for a call of etcd's API
	UnreadAnswer
	TooManyWatches
	TooManyLeases
	Busy
	Rate
	Quota
	DiskFull
	kinds
)

// A kind recurs if it came `repeats` times within `window`, the last time within `recent`. kube-apiserver and others
// back off for up to a minute.
const (
	repeats = 5
	window  = 5 * time.Minute
	recent  = 90 * time.Second
)

// KindOf returns the kind of an error of the store. It leaves out invalid requests, because the client library learns by
// such a refusal that a delete is large.
func KindOf(err error) Kind {
	switch {
	case is[*shard.RateLimitError](err):
		return Rate
	case is[*shard.QuotaError](err):
		return Quota
	case is[*shard.DiskFullError](err):
		return DiskFull
	case errors.Is(err, shard.ErrTooManyLeases):
		return TooManyLeases
	case errors.Is(err, shard.ErrBusy):
		return Busy
	}
	return None
}

func is[E error](err error) bool {
	_, ok := errors.AsType[E](err)
	return ok
}

// Series is the refusals of one kind since there was none for five minutes.
type Series struct {
	Kind     Kind
	Count    uint64
	Duration time.Duration // since the first one
	Method   string        // of the last one; empty for the native protocol
}

// Log has a node's recent refusals. It is safe for concurrent use. Add does nothing with a nil Log.
type Log struct {
	now func() time.Duration

	mu     sync.Mutex
	series [kinds]series
}

type series struct {
	count  uint64
	first  time.Duration
	times  [repeats]time.Duration // of the last refusals, the newest first
	method string
}

// NewLog returns an empty log that reads a monotonic clock.
func NewLog(now func() time.Duration) *Log { return &Log{now: now} }

// Add notes a refusal, unless its kind is None.
func (l *Log) Add(kind Kind, method string) {
	if l == nil || kind == None {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	s, now := &l.series[kind], l.now()
	if s.count == 0 || now-s.times[0] > window {
		*s = series{first: now}
	}
	copy(s.times[1:], s.times[:])
	s.count, s.times[0], s.method = s.count+1, now, method
}

// Recurring returns the series that go on, in order of kind.
func (l *Log) Recurring() (found []Series) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := l.now()
	for kind, s := range l.series {
		if s.count >= repeats && now-s.times[repeats-1] <= window && now-s.times[0] <= recent {
			found = append(found, Series{Kind: Kind(kind), Count: s.count, Duration: now - s.first, Method: s.method})
		}
	}
	return found
}
