package maintenance

import (
	"sync"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

// Pacer makes background work yield to requests: garbage collection, the sweep of the lease index, and large deletes.
// The digests of consistency checks take its rests, too.
//
// Such work consists of steps. While the cluster is in use a step has a quarter of its keys, because a request may
// queue behind it. A rest follows, which is a multiple of the step's duration. That includes the step's wait in the
// queues of requests. The multiple doubles while the node's writes take longer than usual, and else falls slowly.
//
// Invariants:
//   - No rest is longer than restMax.
//   - Work that grows with the writes keeps up: rests leave it keepUpFactor times the rate of new versions.
//   - Nothing yields while the disk is low on space.
//
// It is safe for concurrent use.
type Pacer struct {
	m *Manager

	mu                sync.Mutex
	seen              Activity
	seenAt            time.Duration
	busy              bool          // there were requests before seenAt
	stepped           bool          // since seenAt
	usual             time.Duration // the mean delay of a write without background work
	factor            float64
	versionsPerSecond float64
	tickedAt          time.Duration
}

// Activity is what a node has seen of requests since its start.
type Activity struct {
	Newest        shard.Revision // it shows the writes that other nodes serve; background work takes no revisions
	Reads, Writes uint64
	WriteDelay    time.Duration // of all writes together
}

const (
	// paceInterval is the least time over which the pacer takes the mean delay.
	paceInterval    = 50 * time.Millisecond
	busyStepDivisor = 4
	restFactorMax   = 16
	restMax         = 50 * time.Millisecond
	keepUpFactor    = 3
	// usualDelayMemory is the time in which the usual delay follows a change while background work goes on.
	usualDelayMemory = time.Minute
)

// Pacer returns the node's pacer.
func (m *Manager) Pacer() *Pacer { return &m.pacer }

// StepKeys returns how many of its keys a step may take now.
func (p *Pacer) StepKeys(keys int) int {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.observe()
	if p.yields() {
		keys = max(keys/busyStepDivisor, 1)
	}
	p.stepped = true
	return keys
}

// Rest returns the pause after a step. versions is how many written versions the step has dealt with; 0: its work does
// not grow with the writes.
func (p *Pacer) Rest(took time.Duration, versions float64) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.stepped = true
	if !p.yields() {
		return 0
	}
	rest := min(p.factor*took.Seconds(), restMax.Seconds())
	if versions > 0 && p.versionsPerSecond > 0 {
		rest = min(rest, max(versions/(keepUpFactor*p.versionsPerSecond)-took.Seconds(), 0))
	}
	return time.Duration(rest * float64(time.Second))
}

func (p *Pacer) yields() bool {
	return p.m.cfg.RestFactor > 0 && p.busy && p.m.diskPressure.Load() == 0
}

// tick takes the number of versions that the node's replicas have written since the last tick.
func (p *Pacer) tick(now time.Duration, versions uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if now > p.tickedAt {
		p.versionsPerSecond, p.tickedAt = float64(versions)/(now-p.tickedAt).Seconds(), now
	}
	p.observe()
}

// observe compares the activity with that of the last look, if that is paceInterval ago.
func (p *Pacer) observe() {
	now := p.m.cfg.Env.Now()
	elapsed := now - p.seenAt
	if p.m.cfg.RestFactor == 0 || (elapsed < paceInterval && p.factor > 0) {
		return
	}
	a, delayed := p.m.cfg.Store.Activity(), false
	if writes := a.Writes - p.seen.Writes; writes > 0 {
		delay := (a.WriteDelay - p.seen.WriteDelay) / time.Duration(writes)
		if !p.stepped || p.usual == 0 {
			p.usual = delay
		}
		delayed = delay > p.usual+p.usual/4
		p.usual += time.Duration(float64(delay-p.usual) * min(float64(elapsed)/float64(usualDelayMemory), 1))
	}
	if delayed {
		p.factor = min(2*p.factor, restFactorMax)
	} else {
		p.factor = max(p.factor*7/8, float64(p.m.cfg.RestFactor))
	}
	p.busy = a != p.seen
	p.seen, p.seenAt, p.stepped = a, now, false
}
