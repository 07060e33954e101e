package ratelimit

import (
	"time"

	"github.com/kiloraft/kiloraft/access/limits"
)

const (
	// debtMax bounds how long one large request or response closes a bucket.
	debtMax = time.Minute
	// promptRefusals is how many requests a limit refuses in one second before it counts as flooded.
	promptRefusals = 100
	// logInterval is the least time between two lines of the log about one limit.
	logInterval = time.Minute
	// windowSeconds is the time over which Use averages.
	windowSeconds = 10
)

// lane selects one of the two buckets of a limit. A user's limit uses only the first.
type lane uint8

const (
	inside lane = iota // keys and ranges within the prefix
	wide               // ranges that reach beyond it
	laneCount
)

// meter has the buckets of one limit, and counts their use together. Limiter.mu guards all but its target.
type meter struct {
	target  limits.Target
	rate    uint64
	buckets [laneCount]bucket

	total   counts
	recent  [windowSeconds]second // by their number modulo the length
	nextLog time.Duration
}

// bucket is a token bucket that holds one second of a rate.
type bucket struct {
	tokens   float64 // at most the rate; below 0: a debt
	filledAt time.Duration
}

// counts has the tokens that a limit has given out, and the requests that it has refused.
type counts struct{ charged, refused uint64 }

// second has the counts of one second of the clock.
type second struct {
	number int64
	counts
}

// reset gives the meter a rate, fills its buckets, and forgets its recent use. So a rate that was raised has no debt, and is not shown as reached.
func (m *meter) reset(rate uint64, now time.Duration) {
	full := bucket{tokens: float64(rate), filledAt: now}
	m.rate, m.buckets = rate, [laneCount]bucket{full, full}
	clear(m.recent[:])
}

// fill returns a bucket with the tokens of the time since the last call.
func (m *meter) fill(l lane, now time.Duration) *bucket {
	b := &m.buckets[l]
	if now > b.filledAt {
		b.tokens = min(b.tokens+(now-b.filledAt).Seconds()*float64(m.rate), float64(m.rate))
		b.filledAt = now
	}
	return b
}

// wait returns the time until a bucket has a token, or 0 if it has one.
func (m *meter) wait(l lane, now time.Duration) time.Duration {
	return time.Duration(max(0, 1-m.fill(l, now).tokens) / float64(m.rate) * float64(time.Second))
}

func (m *meter) take(l lane, tokens uint64, now time.Duration) {
	b := m.fill(l, now)
	b.tokens = max(b.tokens-float64(tokens), 1-debtMax.Seconds()*float64(m.rate))
	m.total.charged += tokens
	m.secondAt(now).charged += tokens
}

// refuse counts a refusal, and reports whether the limit is flooded.
func (m *meter) refuse(now time.Duration) (flooded bool) {
	s := m.secondAt(now)
	m.total.refused++
	s.refused++
	return s.refused > promptRefusals
}

func (m *meter) secondAt(now time.Duration) *second {
	number := int64(now / time.Second)
	s := &m.recent[uint64(number)%windowSeconds]
	if s.number != number {
		*s = second{number: number}
	}
	return s
}

func (m *meter) use(now time.Duration) Use {
	var sum counts
	for _, s := range m.recent {
		if s.number > int64(now/time.Second)-windowSeconds {
			sum.charged, sum.refused = sum.charged+s.charged, sum.refused+s.refused
		}
	}
	seconds := ((windowSeconds-1)*time.Second + now%time.Second).Seconds() // the newest second has only begun
	return Use{
		Target: m.target, Rate: m.rate, Charged: m.total.charged, Refused: m.total.refused,
		ChargedPerSecond: float64(sum.charged) / seconds, RefusedPerSecond: float64(sum.refused) / seconds,
	}
}
