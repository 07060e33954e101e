package etcdapi

import (
	"context"
	"runtime"
	"sync/atomic"
	"time"

	"github.com/kiloraft/kiloraft/client"
)

const (
	// cpusPerPacerSlot: one bulk read keeps about two CPUs busy, for it is also encoded, sent and decoded.
	cpusPerPacerSlot = 4
	// pacerSlotTime is how long a read keeps its slot. One that waits for a shard without a majority must not stop the others.
	pacerSlotTime = 100 * time.Millisecond
	// restFactorMax bounds the rest after a read, as a multiple of the time that it took.
	restFactorMax = 3
)

// pacer keeps bulk reads from taking the CPUs that writes need. Ten lists of everything would otherwise fill the run queues, and
// each of a write's dozens of hand-offs would wait there.
//
// Only a few reads run at once. If many wait while the cluster is written, a slot also rests after each read. A single list is
// never slowed down, and nothing rests in a cluster that is only read.
type pacer struct {
	slots   chan struct{} // has an element for each slot that is taken
	waiting atomic.Int64
	newest  func() client.Revision
	seen    atomic.Uint64 // what newest returned after the last read
}

func newPacer(newest func() client.Revision) *pacer {
	if newest == nil {
		newest = func() client.Revision { return 0 }
	}
	return &pacer{slots: make(chan struct{}, max(runtime.GOMAXPROCS(0)/cpusPerPacerSlot, 1)), newest: newest}
}

// take waits for a slot. The caller calls done after its read.
func (p *pacer) take(ctx context.Context) (done func(), err error) {
	p.waiting.Add(1)
	defer p.waiting.Add(-1)
	select {
	case p.slots <- struct{}{}:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	began := time.Now()
	release := time.AfterFunc(pacerSlotTime, func() { <-p.slots })
	return func() {
		if !release.Stop() {
			return
		}
		if rest := p.rest(time.Since(began)); rest > 0 {
			release.Reset(rest)
		} else {
			<-p.slots
		}
	}, nil
}

// rest returns how long a slot stays unused after a read.
func (p *pacer) rest(took time.Duration) time.Duration {
	if newest := uint64(p.newest()); p.seen.Swap(newest) == newest {
		return 0
	}
	factor := min(p.waiting.Load()/int64(2*cap(p.slots)), restFactorMax)
	return min(time.Duration(factor)*took, pacerSlotTime)
}
