package admission

import (
	"context"
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/kiloraft/kiloraft/access/overload"
	"github.com/kiloraft/kiloraft/shard"
)

const (
	// cpusPerPacerSlot: one bulk read keeps about two CPUs busy, for it is also encoded, sent and decoded.
	cpusPerPacerSlot = 4
	// pacerSlotTime is how long a read keeps its slot. One that waits for a shard without a majority must not stop the others.
	pacerSlotTime = 100 * time.Millisecond
	// The rest after a read is up to restFactorMax times as long as the read. That is large because the read also takes CPU
	// on the shard's leader and in the client, and because every node has slots of its own.
	restFactorMax = 9
	restMax       = 300 * time.Millisecond
	// The factor grows by one for each delayPerRest by which small calls are delayed beyond harmlessDelay. While CPU is
	// scarce it is at least one for every waitersPerRest reads that wait for each slot.
	harmlessDelay  = 40 * time.Millisecond
	delayPerRest   = 5 * time.Millisecond
	waitersPerRest = 8
	// One of fairInterval slots goes to the read that has waited longest, so that a few long lists do not stop all others.
	fairInterval = 4
)

// Pacer keeps bulk reads from taking the CPUs that writes need. A hundred lists would otherwise fill the run queues, and
// each of a write's dozens of hand-offs would wait there.
//
// Only a few reads run at once. If several wait, a slot also rests after each read, as far
// as the node's small calls are delayed. Busy CPUs alone are a poor reason, because the lists themselves make them
// busy. They count only if very many lists wait, for the sake of writers that are connected to other nodes. The rest
// shrinks as a list uses up its time, because it should not fail while the node could serve it.
//
// The oldest call goes first. If all took turns, each would hold most of its answer for long, and all would send their
// answers at the same moment.
type Pacer struct {
	slots   int
	newest  func() shard.Revision
	monitor *overload.Monitor

	mu      sync.Mutex
	taken   int            // slots
	waiting []*pacedRead   // in the order of arrival; empty while a slot is free
	grants  int            // to reads that have waited
	seen    shard.Revision // what newest returned after the last read
}

type pacedRead struct {
	calledAt time.Time
	granted  chan struct{}
}

// NewPacer returns a Pacer that learns of writes from newest, the newest revision that the node knows.
func NewPacer(newest func() shard.Revision, monitor *overload.Monitor) *Pacer {
	return &Pacer{slots: max(runtime.GOMAXPROCS(0)/cpusPerPacerSlot, 1), newest: newest, monitor: monitor}
}

// Reserve waits for a slot. The caller calls release after its read. calledAt is when the call of ctx began.
func (p *Pacer) Reserve(ctx context.Context, calledAt time.Time) (release func(), err error) {
	if err := p.take(ctx, calledAt); err != nil {
		return nil, err
	}
	began := time.Now()
	expiry := time.AfterFunc(pacerSlotTime, p.free)
	return func() {
		if !expiry.Stop() {
			return
		}
		factor := p.restFactor() * timeToSpare(ctx, calledAt)
		if rest := min(time.Duration(factor*float64(time.Since(began))), restMax); rest > 0 {
			expiry.Reset(rest)
		} else {
			p.free()
		}
	}, nil
}

func (p *Pacer) take(ctx context.Context, calledAt time.Time) error {
	p.mu.Lock()
	if p.taken < p.slots {
		p.taken++
		p.mu.Unlock()
		return nil
	}
	read := &pacedRead{calledAt: calledAt, granted: make(chan struct{})}
	p.waiting = append(p.waiting, read)
	p.mu.Unlock()
	select {
	case <-read.granted:
		return nil
	case <-ctx.Done():
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if i := slices.Index(p.waiting, read); i >= 0 {
		p.waiting = slices.Delete(p.waiting, i, i+1)
	} else {
		p.freeLocked()
	}
	return ctx.Err()
}

func (p *Pacer) free() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.freeLocked()
}

// freeLocked passes a slot on.
func (p *Pacer) freeLocked() {
	if len(p.waiting) == 0 {
		p.taken--
		return
	}
	next := p.waiting[0]
	if p.grants++; p.grants%fairInterval != 0 {
		next = slices.MinFunc(p.waiting, func(a, b *pacedRead) int { return a.calledAt.Compare(b.calledAt) })
	}
	i := slices.Index(p.waiting, next)
	p.waiting = slices.Delete(p.waiting, i, i+1)
	close(next.granted)
}

// restFactor is called after a read. It returns how long its slot stays unused, as a multiple of the time that it took.
func (p *Pacer) restFactor() float64 {
	newest := p.newest()
	p.mu.Lock()
	waiters, written := float64(len(p.waiting))/float64(p.slots), p.seen != newest
	p.seen = newest
	p.mu.Unlock()
	if waiters < 2 {
		return 0
	}
	factor := float64(p.monitor.CallDelay()-harmlessDelay) / float64(delayPerRest)
	if written && p.monitor.CPUScarcity != nil {
		factor = max(factor, min(waiters/waitersPerRest, restFactorMax)*p.monitor.CPUScarcity())
	}
	return min(max(factor, 0), restFactorMax)
}

// timeToSpare is 1 until a call has used a quarter of its time, and falls to 0 until it has used half.
func timeToSpare(ctx context.Context, calledAt time.Time) float64 {
	deadline, ok := ctx.Deadline()
	if !ok {
		return 1
	}
	used := float64(time.Since(calledAt)) / float64(max(deadline.Sub(calledAt), 1))
	return min(max(2-4*used, 0), 1)
}
