package replica

import (
	"sync"
	"time"

	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/shard"
)

// getsPerView is the number of gets that one step serves from one view: enough to share the
// cost of opening it, few enough that no view stays open for long.
const getsPerView = 128

// readQueue collects the reads of all replicas that can be served from a new view. A view
// covers the whole engine, so one view serves gets of many shards. A scan may take a thousand
// times as long, and has a step and a view of its own. Pages of scans have their own pool, so that
// no get or batch waits behind the pages of many large lists.
//
// The queue is bounded by the store's budget for reads.
type readQueue struct {
	store      *Store
	serveGets  func() // the steps, bound once
	serveBatch func()
	serveScan  func()

	mu       sync.Mutex
	gets     fifo
	batches  fifo // and all else that is neither a get nor a scan; a step is submitted for each
	scans    fifo // likewise
	getSteps int  // steps for gets that are submitted or running
}

func (q *readQueue) init(s *Store) {
	q.store = s
	q.serveGets = q.getStep
	q.serveBatch = func() { q.serveFirst(&q.batches) }
	q.serveScan = func() { q.serveFirst(&q.scans) }
}

// newSteps counts the reads that were queued and need a step of their own.
type newSteps struct{ batches, scans int }

// addConfirmed queues reads that their group has confirmed. The slice stays the group's. Once
// the lock is released, the reads may be served and their memory reused.
func (q *readQueue) addConfirmed(confirmed []raftgroup.ReadRequest) {
	steps, now := newSteps{}, q.store.slow.now()
	q.mu.Lock()
	for _, x := range confirmed {
		rd := x.(*read)
		rd.confirmed = true
		q.push(rd, now, &steps)
	}
	q.unlockAndSubmit(steps)
}

func (q *readQueue) addAll(reads []*read) {
	if len(reads) == 0 {
		return
	}
	steps, now := newSteps{}, q.store.slow.now()
	q.mu.Lock()
	for _, rd := range reads {
		q.push(rd, now, &steps)
	}
	q.unlockAndSubmit(steps)
}

func (q *readQueue) add(rd *read) { q.addAll([]*read{rd}) }

func (q *readQueue) push(rd *read, now time.Duration, steps *newSteps) {
	rd.queuedAt, rd.servedAt = now, 0
	switch rd.command.Kind {
	case shard.KindGet, shard.KindGetChanged, shard.KindFindLeased:
		q.gets.push(rd)
	case shard.KindScan, shard.KindUsage:
		q.scans.push(rd)
		steps.scans++
	default:
		q.batches.push(rd)
		steps.batches++
	}
}

// unlockAndSubmit submits the new steps, and as many as the gets call for.
func (q *readQueue) unlockAndSubmit(steps newSteps) {
	gets := 0
	want := min((q.gets.len()+getsPerView-1)/getsPerView, q.store.cfg.ReadConcurrency)
	for q.getSteps < want {
		q.getSteps++
		gets++
	}
	q.mu.Unlock()
	pool := q.store.cfg.DiskPool
	for range gets {
		pool.Submit(q.serveGets)
	}
	for range steps.batches {
		pool.Submit(q.serveBatch)
	}
	for range steps.scans {
		q.store.cfg.ScanPool.Submit(q.serveScan)
	}
}

// getStep serves up to getsPerView gets from one view.
func (q *readQueue) getStep() {
	var reads [getsPerView]*read
	q.mu.Lock()
	n := q.gets.take(reads[:])
	q.mu.Unlock()
	q.serve(reads[:n])
	q.mu.Lock()
	more := q.gets.len() > 0
	if !more {
		q.getSteps--
	}
	q.mu.Unlock()
	if more {
		q.store.cfg.DiskPool.Submit(q.serveGets)
	}
}

// serveFirst serves the first read of one of the queues.
func (q *readQueue) serveFirst(queue *fifo) {
	var reads [1]*read
	q.mu.Lock()
	n := queue.take(reads[:])
	q.mu.Unlock()
	q.serve(reads[:n])
}

// serve answers reads from the row cache, and the others from one view. Each begins before the view is opened; see seqlock.
func (q *readQueue) serve(reads []*read) {
	begun, now := reads[:0], q.store.slow.now()
	for _, rd := range reads {
		if !rd.begin() {
			continue
		}
		if rd.servedAt = now; rd.lookInCache() {
			rd.serve(nil)
		} else {
			begun = append(begun, rd)
		}
	}
	if len(begun) == 0 {
		return
	}
	v := q.store.openView()
	for _, rd := range begun {
		rd.serve(v)
	}
	if err := v.Close(); err != nil {
		q.store.cfg.Logger.Error("closing a view of the store", "error", err)
	}
}

// fifo is a queue of reads that reuses its memory.
type fifo struct {
	items []*read
	head  int
}

func (f *fifo) len() int { return len(f.items) - f.head }

func (f *fifo) push(rd *read) {
	// Without this, a queue that is never empty would grow forever.
	if f.head > 0 && f.head >= len(f.items)/2 && len(f.items) == cap(f.items) {
		n := copy(f.items, f.items[f.head:])
		clear(f.items[n:])
		f.items, f.head = f.items[:n], 0
	}
	f.items = append(f.items, rd)
}

func (f *fifo) take(into []*read) int {
	n := copy(into, f.items[f.head:])
	clear(f.items[f.head : f.head+n])
	f.head += n
	if f.head == len(f.items) {
		f.items, f.head = f.items[:0], 0
	}
	return n
}
