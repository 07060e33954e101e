package replica

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kiloraft/kiloraft/internal/env"
)

// lookupQueue serves short reads of the engine for all replicas of a node, on a pool.
//
// While all is cached, few large steps are cheapest: a view costs as much as several lookups, and a step wakes a
// thread. But a step reads the disk for one lookup at a time, and all behind that one wait. So two rules apply.
//
//   - The queue keeps the mean time for which a lookup has waited for the disk. The longer that is, the fewer lookups a
//     step takes, and the more steps run at once. On a slow disk each lookup has its own.
//   - The mean knows only the past. So while lookups wait behind others, a timer relieves all running steps every
//     reliefInterval. A relieved step ends after its present lookup. New steps take the rest.
//
// Invariant: each lookup that a step has taken is claimed by that step or returned by the timer, never both. A lookup
// is prepared before the view that serves it is opened.
//
// The callers bound the queue.
type lookupQueue[T any] struct {
	lookupConfig[T]
	onStep, onTimer func() // step and relieve, bound once

	mu       sync.Mutex
	waiting  fifo[T]
	starting int              // steps that are submitted and have not begun
	running  []*lookupStep[T] // the relieved ones first
	relieved int
	spare    []*lookupStep[T]
	armed    bool
	diskWait time.Duration // of a lookup, lately
}

type lookupConfig[T any] struct {
	store      *Store
	pool       env.Queue
	perStepMax int // lookups
	stepsMax   int

	prepare func(taken []T) (left []T) // optional; returns those that need a view, in the same memory
	lookUp  func(T, view)
	served  func([]T)        // optional; follows the closing of the view
	backlog lookupBacklog[T] // optional
}

// lookupBacklog chooses the next lookups, and may keep the other waiting ones. The queue's lock guards it.
type lookupBacklog[T any] interface {
	Len() int
	take(waiting *fifo[T], taken []T, n int) []T
}

// lookupStep is what the timer sees of a step.
type lookupStep[T any] struct {
	lookups   []T
	unclaimed atomic.Int32 // the last ones of lookups; below 0: none
}

const (
	// getsPerView is the number of gets that one step serves from one view: enough to share the
	// cost of opening it, few enough that no view stays open for long.
	getsPerView = 128
	// stepDiskWait is how long a step of several lookups is expected to wait for the disk, at most.
	stepDiskWait = 250 * time.Microsecond
	// lookupCPU is about the CPU time of a lookup that misses the block cache.
	lookupCPU = 20 * time.Microsecond
	// diskWaitLookups is the number of lookups over which the mean is taken.
	diskWaitLookups = 64
	reliefInterval  = 5 * time.Millisecond
)

func (q *lookupQueue[T]) init(cfg lookupConfig[T]) {
	q.lookupConfig, q.onStep, q.onTimer = cfg, q.step, q.relieve
}

// add queues lookups. The slice stays the caller's.
func (q *lookupQueue[T]) add(lookups ...T) {
	if len(lookups) == 0 {
		return
	}
	q.mu.Lock()
	q.waiting.push(lookups...)
	q.unlockAndSubmit()
}

func (q *lookupQueue[T]) perStep() int {
	return min(max(int(stepDiskWait/(q.diskWait+1)), 1), q.perStepMax)
}

// unlockAndSubmit submits as many steps as the waiting lookups call for. Less than a full step waits for one that runs.
func (q *lookupQueue[T]) unlockAndSubmit() {
	active, perStep := len(q.running)-q.relieved, q.perStep()
	waiting := q.waiting.len()
	if q.backlog != nil {
		waiting += q.backlog.Len()
	}
	wanted := (waiting - active*(perStep-1) + perStep - 1) / perStep
	fillCores := q.store.cfg.ReadConcurrency * int(1+q.diskWait/lookupCPU)
	steps := max(min(wanted, fillCores-active, q.stepsMax-len(q.running))-q.starting, 0)
	q.starting += steps
	if len(q.running) > 0 && waiting > 0 {
		q.armLocked()
	}
	q.mu.Unlock()
	for range steps {
		q.pool.Submit(q.onStep)
	}
}

// armLocked starts the timer. Nobody stops it, which would cost more than its step.
func (q *lookupQueue[T]) armLocked() {
	if !q.armed {
		q.armed = true
		q.store.cfg.Env.AfterFunc(reliefInterval, q.pool, q.onTimer)
	}
}

// step serves some lookups from one view.
func (q *lookupQueue[T]) step() {
	s := q.begin()
	taken := s.lookups
	if q.prepare != nil {
		s.lookups = q.prepare(taken)
	}
	claimed, diskWait := 0, time.Duration(0)
	if len(s.lookups) > 0 {
		v := q.store.openView()
		for s.unclaimed.Store(int32(len(s.lookups))); s.unclaimed.Add(-1) >= 0; claimed++ {
			q.lookUp(s.lookups[claimed], v)
		}
		diskWait = v.DiskWait()
		if err := v.Close(); err != nil {
			q.store.cfg.Logger.Error("failed to close a view of the store", "error", err)
		}
	}
	if q.served != nil {
		q.served(s.lookups[:claimed])
	}
	q.mu.Lock()
	served := len(taken) - len(s.lookups) + claimed
	q.diskWait = (q.diskWait*diskWaitLookups + diskWait) / time.Duration(diskWaitLookups+served)
	clear(taken)
	q.endLocked(s)
	q.unlockAndSubmit()
}

// begin takes the lookups of a step.
func (q *lookupQueue[T]) begin() (s *lookupStep[T]) {
	q.mu.Lock()
	if n := len(q.spare); n > 0 {
		s, q.spare = q.spare[n-1], q.spare[:n-1]
	} else {
		s = new(lookupStep[T])
	}
	if q.backlog != nil {
		s.lookups = q.backlog.take(&q.waiting, s.lookups[:0], q.perStep())
	} else {
		s.lookups = q.waiting.take(s.lookups[:0], q.perStep())
	}
	q.starting--
	q.running = append(q.running, s)
	if len(s.lookups) > 1 {
		q.armLocked()
	}
	q.unlockAndSubmit() // perStep may have fallen since this step was submitted
	return s
}

func (q *lookupQueue[T]) endLocked(s *lookupStep[T]) {
	i := slices.Index(q.running, s)
	if i < q.relieved {
		q.relieved--
	}
	q.running, q.spare = slices.Delete(q.running, i, i+1), append(q.spare, s)
}

// relieve returns the unclaimed lookups of all steps to the front of the queue.
func (q *lookupQueue[T]) relieve() {
	q.mu.Lock()
	for _, s := range slices.Backward(q.running) {
		if n := int(s.unclaimed.Swap(0)); n > 0 {
			q.waiting.pushFront(s.lookups[len(s.lookups)-n:])
		}
	}
	q.relieved, q.armed = len(q.running), false
	if len(q.running) > 0 { // one may be preparing
		q.armLocked()
	}
	q.unlockAndSubmit()
}

// fifo is a queue that reuses its memory.
type fifo[T any] struct {
	items []T
	head  int
}

func (f *fifo[T]) len() int { return len(f.items) - f.head }

func (f *fifo[T]) push(items ...T) {
	// Without this, a queue that is never empty would grow forever.
	if f.head > 0 && f.head >= len(f.items)/2 && len(f.items)+len(items) > cap(f.items) {
		f.items, f.head = slices.Delete(f.items, 0, f.head), 0
	}
	f.items = append(f.items, items...)
}

func (f *fifo[T]) pushFront(items []T) { f.items = slices.Insert(f.items, f.head, items...) }

// take moves up to n items to the end of taken.
func (f *fifo[T]) take(taken []T, n int) []T {
	first := f.items[f.head:][:min(n, f.len())]
	taken = append(taken, first...)
	clear(first)
	if f.head += len(first); f.head == len(f.items) {
		f.items, f.head = f.items[:0], 0
	}
	return taken
}
