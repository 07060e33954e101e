package ratelimit

import (
	"time"

	"github.com/kiloraft/kiloraft/internal/limits"
)

const (
	// debtMax bounds how long one large request or response closes a bucket.
	debtMax = time.Minute
	// promptRefusals is how many requests a bucket refuses in one second before it counts as flooded.
	promptRefusals = 100
	// logInterval is the least time between two lines of the log about one bucket.
	logInterval = time.Minute
	// Window is the time over which Use averages.
	Window = windowSeconds * time.Second

	windowSeconds = 10
)

// bucket is the token bucket of one limit. Limiter.mu guards all but its target.
type bucket struct {
	target   limits.Target
	rate     uint64
	tokens   float64 // at most rate; below 0: a debt
	filledAt time.Duration

	total   counts
	recent  [windowSeconds]second // by their number modulo the length
	nextLog time.Duration
}

// counts has the tokens that a bucket has given out, and the requests that it has refused.
type counts struct{ charged, refused uint64 }

// second has the counts of one second of the clock.
type second struct {
	number int64
	counts
}

// reset gives the bucket a rate, fills it, and forgets its recent use. So a rate that was raised has no debt, and is not shown as reached.
func (b *bucket) reset(rate uint64, now time.Duration) {
	b.rate, b.tokens, b.filledAt = rate, float64(rate), now
	clear(b.recent[:])
}

// fill adds the tokens of the time since the last call.
func (b *bucket) fill(now time.Duration) {
	if now > b.filledAt {
		b.tokens = min(b.tokens+(now-b.filledAt).Seconds()*float64(b.rate), float64(b.rate))
		b.filledAt = now
	}
}

// wait returns the time until the bucket has a token, or 0 if it has one.
func (b *bucket) wait() time.Duration {
	return time.Duration(max(0, 1-b.tokens) / float64(b.rate) * float64(time.Second))
}

func (b *bucket) take(tokens uint64, now time.Duration) {
	b.tokens = max(b.tokens-float64(tokens), 1-debtMax.Seconds()*float64(b.rate))
	b.total.charged += tokens
	b.secondAt(now).charged += tokens
}

// refuse counts a refusal, and reports whether the bucket is flooded.
func (b *bucket) refuse(now time.Duration) (flooded bool) {
	s := b.secondAt(now)
	b.total.refused++
	s.refused++
	return s.refused > promptRefusals
}

func (b *bucket) secondAt(now time.Duration) *second {
	number := int64(now / time.Second)
	s := &b.recent[uint64(number)%windowSeconds]
	if s.number != number {
		*s = second{number: number}
	}
	return s
}

func (b *bucket) use(now time.Duration) Use {
	var sum counts
	for _, s := range b.recent {
		if s.number > int64(now/time.Second)-windowSeconds {
			sum.charged, sum.refused = sum.charged+s.charged, sum.refused+s.refused
		}
	}
	seconds := (Window - time.Second + now%time.Second).Seconds() // the newest second has only begun
	return Use{
		Target: b.target, Rate: b.rate, Charged: b.total.charged, Refused: b.total.refused,
		ChargedPerSecond: float64(sum.charged) / seconds, RefusedPerSecond: float64(sum.refused) / seconds,
	}
}
