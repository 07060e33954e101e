package raftgroup

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/kiloraft/kiloraft/internal/env"
	"github.com/kiloraft/kiloraft/shard"
)

// worker runs the rounds of the groups that belong to it. A round is one step on the worker's
// queue, submitted while the run queue is not empty.
//
// Invariant: a group is in at most one of three places: its worker's run queue, a round, or
// parked while a large snapshot is installed. Exactly then its mailbox's queued flag is set.
// A goroutine that puts something into a mailbox whose flag is clear sets the flag and enqueues
// the group. A round clears the flag under the mailbox's lock, and only if the mailbox is empty.
// So no wake-up is lost or doubled. Only some acknowledgements to a steady leader wait for other mail (steady.go).
type worker struct {
	host  *Host
	lane  int // of the engine's sync completions: those of one lane are in order
	queue env.Queue
	step  func()

	reached atomic.Uint64 // the last request for support that was asked when this worker ran (support.go)

	mu        sync.Mutex // guards what follows
	urgent    groupQueue // the meta shard: everything else depends on it
	ordinary  groupQueue
	submitted bool // a round is on the queue or running

	// running is held for a whole round, so that Close can wait for it.
	running sync.Mutex
	stopped bool // guarded by running
	round   round
	journal workerJournal

	waiting      []*Group // with committed entries that wait; guarded by running, like waitingBytes
	waitingBytes int64

	stopwatch func() time.Duration // cheaper than the clock of env: each round reads it twice
	busy      atomic.Int64         // nanoseconds for which rounds have run
}

func newWorker(h *Host, lane int, queue env.Queue) *worker {
	w := &worker{host: h, lane: lane, queue: queue, stopwatch: env.Stopwatch(h.env)}
	w.step = w.runRound
	w.round.worker = w
	w.journal = newWorkerJournal(&h.cfg, lane)
	return w
}

// enqueue puts a group whose queued flag was just set into the run queue.
func (w *worker) enqueue(g *Group) {
	w.mu.Lock()
	if g.shard == shard.MetaID {
		w.urgent.push(g)
	} else {
		w.ordinary.push(g)
	}
	submit := !w.submitted
	w.submitted = true
	w.mu.Unlock()
	if submit {
		w.queue.Submit(w.step)
	}
}

// takeGroups appends to groups the next ones of the run queue, urgent ones first, up to
// roundGroupsMax.
func (w *worker) takeGroups(groups []*Group) []*Group {
	w.mu.Lock()
	for len(groups) < roundGroupsMax {
		g := w.urgent.pop()
		if g == nil {
			g = w.ordinary.pop()
		}
		if g == nil {
			break
		}
		groups = append(groups, g)
	}
	w.mu.Unlock()
	return groups
}

// backlog returns the number of groups in the run queue.
func (w *worker) backlog() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.urgent.len() + w.ordinary.len()
}

func (w *worker) runRound() {
	w.running.Lock()
	if w.stopped {
		w.running.Unlock()
		return
	}
	began := w.stopwatch()
	w.round.run()
	w.scheduleJournal()
	w.busy.Add(int64(w.stopwatch() - began))
	w.running.Unlock()

	w.mu.Lock()
	more := w.urgent.len()+w.ordinary.len() > 0
	w.submitted = more
	w.mu.Unlock()
	if more {
		w.queue.Submit(w.step)
	}
}

// groupQueue is a FIFO that reuses its memory.
type groupQueue struct {
	groups []*Group
	head   int
}

func (q *groupQueue) len() int { return len(q.groups) - q.head }

func (q *groupQueue) push(g *Group) {
	if len(q.groups) == cap(q.groups) && q.head > len(q.groups)/2 {
		n := copy(q.groups, q.groups[q.head:])
		clear(q.groups[n:])
		q.groups, q.head = q.groups[:n], 0
	}
	q.groups = append(q.groups, g)
}

func (q *groupQueue) pop() *Group {
	if q.head == len(q.groups) {
		q.groups, q.head = q.groups[:0], 0
		return nil
	}
	g := q.groups[q.head]
	q.groups[q.head] = nil
	q.head++
	return g
}
