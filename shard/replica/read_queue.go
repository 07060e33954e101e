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
// times as long, and has a step and a view of its own.
//
// The queue is bounded by the store's budget for reads.
type readQueue struct {
	store     *Store
	serveGets func() // getStep and scanStep, bound once
	serveScan func()

	mu       sync.Mutex
	gets     fifo
	scans    fifo // a step is submitted for each
	getSteps int  // steps for gets that are submitted or running
}

func (q *readQueue) init(s *Store) {
	q.store = s
	q.serveGets, q.serveScan = q.getStep, q.scanStep
}

// addConfirmed queues reads that their group has confirmed. The slice stays the group's. Once
// the lock is released, the reads may be served and their memory reused.
func (q *readQueue) addConfirmed(confirmed []raftgroup.ReadRequest) {
	scans, now := 0, q.store.slow.now()
	q.mu.Lock()
	for _, x := range confirmed {
		rd := x.(*read)
		rd.confirmed = true
		scans += q.push(rd, now)
	}
	q.unlockAndSubmit(scans)
}

func (q *readQueue) addAll(reads []*read) {
	if len(reads) == 0 {
		return
	}
	scans, now := 0, q.store.slow.now()
	q.mu.Lock()
	for _, rd := range reads {
		scans += q.push(rd, now)
	}
	q.unlockAndSubmit(scans)
}

func (q *readQueue) add(rd *read) {
	now := q.store.slow.now()
	q.mu.Lock()
	q.unlockAndSubmit(q.push(rd, now))
}

func (q *readQueue) push(rd *read, now time.Duration) (scans int) {
	rd.queuedAt, rd.servedAt = now, 0
	if k := rd.command.Kind; k != shard.KindGet && k != shard.KindFindLeased {
		q.scans.push(rd)
		return 1
	}
	q.gets.push(rd)
	return 0
}

// unlockAndSubmit submits a step for each new scan, and as many steps as the gets call for.
func (q *readQueue) unlockAndSubmit(scans int) {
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
	for range scans {
		pool.Submit(q.serveScan)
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

func (q *readQueue) scanStep() {
	var reads [1]*read
	q.mu.Lock()
	n := q.scans.take(reads[:])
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
