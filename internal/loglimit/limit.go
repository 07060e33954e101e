package loglimit

import (
	"maps"
	"sync"
	"time"
)

// A Limit that has keysKept keys forgets those whose intervals have ended. If keysMax remain, it forgets all, so
// their lines are written again early.
const keysKept, keysMax = 1000, 1 << 16

// Limit allows a number of lines for each key and interval, and counts the others. It is safe for concurrent use.
type Limit struct {
	lines    int
	interval time.Duration

	mu       sync.Mutex
	current  map[string]count
	forgetAt int // keys
}

// count is the number of lines that a key has had since its interval began, including the omitted ones.
type count struct {
	since time.Time
	lines int
}

// New returns a Limit. An interval begins with the first line of its key.
func New(lines int, interval time.Duration) *Limit {
	return &Limit{lines: lines, interval: interval, current: map[string]count{}, forgetAt: keysKept}
}

// Allow reports whether a line may be written. The first line of an interval also gets the number of lines that the
// key's previous interval has omitted. The caller passes the time, because steps may not read the real clock.
func (l *Limit) Allow(key string, now time.Time) (omitted int, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	ended := func(_ string, c count) bool { return now.Sub(c.since) >= l.interval }
	c, known := l.current[key]
	if !known || ended(key, c) {
		omitted, c = max(c.lines-l.lines, 0), count{since: now}
	}
	if len(l.current) >= l.forgetAt {
		maps.DeleteFunc(l.current, ended)
		if len(l.current) >= keysMax {
			clear(l.current)
		}
		l.forgetAt = max(keysKept, 2*len(l.current))
	}
	c.lines++
	l.current[key] = c
	return omitted, c.lines <= l.lines
}
