package etcdapi

// A transaction evaluates its operations in order, and each may read. To avoid a round trip for each, it first tells
// its view which reads to expect. When it needs one of them, the view starts that read and those that follow it. These
// are the window. The transaction waits only for the reads that it needs, so a branch that is not taken may name a
// shard without a quorum.
//
// The size of a result is not known in advance. So the first window is small, and each later one reserves memory for
// results like those of the last. If they do not fit, the remaining reads are dropped, and begin the next window.

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/kiloraft/kiloraft/rpc"
)

const (
	// prefetchMin is the fewest reads that are worth a window. A single range with a limit has two.
	prefetchMin = 3
	// A read reserves readOverheadBytes for its goroutine. So a window has about 1,000 small keys.
	readOverheadBytes = 8 << 10
	windowBytesMax    = 8 << 20
	// windowScansMax is the number of a connection's scan slots. More scans would queue ahead of its other calls.
	windowScansMax = 32
)

// prefetch has the reads that a view expects.
type prefetch struct {
	expected []kvRead       // from the start of the window on
	times    map[kvRead]int // how often expected has each read
	window   *readWindow
}

// expect announces a read. The caller may skip reads, but makes the others in the order of their announcement.
func (v *kvView) expect(kind readKind, o kvScan) {
	if o.keys.kind == noKeys || v.isLoaded(o.keys) {
		return
	}
	if v.ahead == nil {
		v.ahead = &prefetch{times: map[kvRead]int{}}
	}
	r := v.readOf(kind, o)
	v.ahead.expected = append(v.ahead.expected, r)
	v.ahead.times[r]++
}

// readExpected returns the result of a read, which the caller must not change. After !ok the caller reads by itself.
func (v *kvView) readExpected(ctx context.Context, kind readKind, o kvScan) (_ *readResult, ok bool) {
	a := v.ahead
	if a == nil || (a.window == nil && len(a.expected) < prefetchMin) || o.keys.kind == noKeys {
		return nil, false
	}
	r := v.readOf(kind, o)
	if a.times[r] == 0 {
		return nil, false
	}
	if res := a.window.await(r); res != nil {
		return res, true
	}
	for ; a.expected[0] != r; a.expected = a.expected[1:] {
		a.times[a.expected[0]]--
	}
	a.window.close(ctx)
	a.window = startWindow(ctx, v.s, a.expected, a.window.bytesPerRead())
	return a.window.await(r), true
}

// endPrefetch forgets the expected reads, and cancels those in flight.
func (v *kvView) endPrefetch(ctx context.Context) {
	if v.ahead != nil {
		v.ahead.window.close(ctx)
		v.ahead = nil
	}
}

// readWindow is a set of concurrent reads. The nil window has none.
type readWindow struct {
	results  map[kvRead]func() *readResult
	reserved int // bytes
	cancel   context.CancelFunc
	dropAll  context.CancelFunc
	running  sync.WaitGroup

	arrived, arrivedBytes atomic.Int64 // of results, including dropped ones
}

// startWindow starts the first of some reads. getsAtOnce of them need no reservation, and are never dropped.
func startWindow(ctx context.Context, s *kvService, expected []kvRead, bytesPerRead int) *readWindow {
	reads := firstDistinct(expected, max(min(windowBytesMax, s.scratchBytesMax())/bytesPerRead, getsAtOnce))
	w := &readWindow{results: make(map[kvRead]func() *readResult, len(reads))}
	if len(reads) > getsAtOnce {
		w.reserved = len(reads) * bytesPerRead
		if err := rpc.Reserve(ctx, w.reserved); err != nil {
			reads, w.reserved = reads[:getsAtOnce], 0
		}
	}
	ctx, w.cancel = context.WithCancel(ctx)
	droppable, dropAll := context.WithCancel(ctx)
	w.dropAll = dropAll
	first := min(len(reads), getsAtOnce)
	for _, group := range s.groupReads(reads[:first]) {
		w.start(ctx, s, group, false)
	}
	for _, group := range s.groupReads(reads[first:]) {
		w.start(droppable, s, group, true)
	}
	return w
}

// start runs a group of reads on one goroutine.
func (w *readWindow) start(ctx context.Context, s *kvService, group []kvRead, droppable bool) {
	read := func() []*readResult {
		results := s.executeGroup(ctx, group)
		for _, res := range results {
			w.record(res)
		}
		if droppable && ctx.Err() == context.Canceled {
			clear(results)
		}
		return results
	}
	await := sync.OnceValue(read)
	// A large count runs only when it is awaited, because the pacer slows down if several counts wait.
	if r := group[0]; r.kind != countOnlyRead || !s.isLargeCount(r.keys()) {
		done := make(chan []*readResult, 1)
		w.running.Go(func() { done <- read() })
		await = sync.OnceValue(func() []*readResult { return <-done })
	}
	for i, r := range group {
		w.results[r] = func() *readResult { return await()[i] }
	}
}

// record counts a result. Once the reservation is used up, the reads that may be dropped are cancelled.
func (w *readWindow) record(res *readResult) {
	if res.err == nil {
		w.arrived.Add(1)
		w.arrivedBytes.Add(int64(rowBytes(res.rows...)))
	}
	if w.arrivedBytes.Load() > int64(w.reserved) {
		w.dropAll()
	}
}

// firstDistinct returns up to limit different reads, with at most windowScansMax of ranges.
func firstDistinct(expected []kvRead, limit int) (reads []kvRead) {
	seen, scans := map[kvRead]bool{}, 0
	for _, r := range expected {
		if len(reads) == limit || scans == windowScansMax {
			break
		}
		if seen[r] {
			continue
		}
		seen[r], reads = true, append(reads, r)
		if r.kind != keyRead {
			scans++
		}
	}
	return reads
}

// await returns the result of a read, or nil if the window does not have the read or has dropped its result.
func (w *readWindow) await(r kvRead) *readResult {
	if w == nil || w.results[r] == nil {
		return nil
	}
	return w.results[r]()
}

// bytesPerRead returns what each read of the next window reserves: enough for twice the average result.
func (w *readWindow) bytesPerRead() int {
	if w == nil {
		return windowBytesMax
	}
	return readOverheadBytes + int(2*w.arrivedBytes.Load()/max(w.arrived.Load(), 1))
}

func (w *readWindow) close(ctx context.Context) {
	if w != nil {
		w.cancel()
		w.running.Wait()
		rpc.Release(ctx, w.reserved)
	}
}
