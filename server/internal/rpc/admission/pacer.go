package admission

import (
	"context"
	"runtime"
	"sync/atomic"
	"time"

	"github.com/kiloraft/kiloraft/internal/overload"
	"github.com/kiloraft/kiloraft/shard"
)

const (
	// cpusPerPacerSlot: one bulk read keeps about two CPUs busy, for it is also encoded, sent and decoded.
	cpusPerPacerSlot = 4
	// pacerSlotTime is how long a read keeps its slot. One that waits for a shard without a majority must not stop the others.
	pacerSlotTime = 100 * time.Millisecond
	// restFactor is the rest after a read, as a multiple of the time that it took. It is large because the read also takes CPU on the
	// shard's leader and in the client, and because every node has slots of its own.
	restFactor = 9
	restMax    = 300 * time.Millisecond
)

// Pacer keeps bulk reads from taking the CPUs that writes need. Ten lists of everything would otherwise fill the run queues, and
// each of a write's dozens of hand-offs would wait there.
//
// Only a few reads run at once. If many wait while the cluster is written, a slot also rests after each read. A single list is
// never slowed down, and nothing rests in a cluster that is only read. After the read of a call that has used
// up a quarter of its time, a slot rests only as far as CPU is scarce, because lists should not fail on an idle node.
type Pacer struct {
	slots   chan struct{} // has an element for each slot that is taken
	waiting atomic.Int64
	newest  func() shard.Revision
	seen    atomic.Uint64 // what newest returned after the last read
	monitor *overload.Monitor
}

// NewPacer returns a Pacer that learns of writes from newest, the newest revision that the node knows. Both
// arguments may be nil.
func NewPacer(newest func() shard.Revision, monitor *overload.Monitor) *Pacer {
	if newest == nil {
		newest = func() shard.Revision { return 0 }
	}
	slots := make(chan struct{}, max(runtime.GOMAXPROCS(0)/cpusPerPacerSlot, 1))
	return &Pacer{slots: slots, newest: newest, monitor: monitor}
}

// Reserve waits for a slot. The caller calls release after its read. calledAt is when the call of ctx began.
func (p *Pacer) Reserve(ctx context.Context, calledAt time.Time) (release func(), err error) {
	p.waiting.Add(1)
	defer p.waiting.Add(-1)
	select {
	case p.slots <- struct{}{}:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	began := time.Now()
	expiry := time.AfterFunc(pacerSlotTime, func() { <-p.slots })
	return func() {
		if !expiry.Stop() {
			return
		}
		rest := p.rest(time.Since(began))
		deadline, ok := ctx.Deadline()
		late := ok && time.Since(calledAt) > deadline.Sub(calledAt)/4
		if late && p.monitor != nil && p.monitor.CPUScarcity != nil {
			rest = time.Duration(float64(rest) * p.monitor.CPUScarcity())
		}
		if rest > 0 {
			expiry.Reset(rest)
		} else {
			<-p.slots
		}
	}, nil
}

// rest returns how long a slot stays unused after a read.
func (p *Pacer) rest(took time.Duration) time.Duration {
	if newest := uint64(p.newest()); p.seen.Swap(newest) == newest || p.waiting.Load() < int64(2*cap(p.slots)) {
		return 0
	}
	return min(restFactor*took, restMax)
}
