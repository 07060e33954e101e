package pace

import (
	"sync"
	"time"
)

// Pacer limits the rate of the snapshot bytes that a node sends, or of those that it
// receives.
//
// Large snapshots wait for their share. Small ones do not wait: a young cluster has many of
// them, and clients may be waiting for their shards. They are charged, so large ones
// get less.
type Pacer struct {
	mu            sync.Mutex
	rate          int64         // bytes per second
	reservedUntil time.Duration // when everything reserved so far has been sent at the given rate
}

const (
	// paceBurst is the unused time that later bytes may make up for.
	paceBurst = 50 * time.Millisecond
	// paceDebtMax bounds the delay that small snapshots cause for large ones. A stream that
	// waits longer than the stall timeout would be given up.
	paceDebtMax = time.Second
)

// SetRate sets the rate for later reservations.
func (p *Pacer) SetRate(bytesPerSecond int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.rate = max(bytesPerSecond, 1)
}

// Reserve reserves time for n bytes of a large snapshot, and returns the delay after which
// they may be sent.
func (p *Pacer) Reserve(now time.Duration, n int) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.reservedUntil = max(p.reservedUntil, now-paceBurst)
	wait := max(p.reservedUntil-now, 0)
	p.reservedUntil += time.Duration(float64(n) / float64(p.rate) * float64(time.Second))
	return wait
}

// Charge counts n bytes of a small snapshot, which are sent at once.
func (p *Pacer) Charge(now time.Duration, n int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.reservedUntil = max(p.reservedUntil, now-paceBurst)
	if p.reservedUntil < now+paceDebtMax {
		p.reservedUntil += time.Duration(float64(n) / float64(p.rate) * float64(time.Second))
	}
}
