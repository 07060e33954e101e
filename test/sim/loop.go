package sim

import (
	"container/heap"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/kiloraft/kiloraft/internal/env"
)

// Loop is the event loop of a simulation. It runs one step at a time, in the order of simulated
// time. It is the only source of randomness: the same seed gives the same order of steps.
//
// Steps are ordered only within a queue. Between queues a small random delay of each step decides
// which one runs first, so seeds differ.
//
// Invariant: events are totally ordered by (at, seq), and seq follows the order in which steps
// scheduled them. Nothing in that order depends on a map, an address or another goroutine.
type Loop struct {
	seed   uint64
	now    time.Duration
	seq    uint64
	steps  uint64
	events eventHeap
	rand   *rand.Rand
	trace  *Trace
	envs   uint64 // environments created so far
	faulty []*Env // whose clocks have had a fault
}

// NewLoop returns a loop at simulated time 0.
func NewLoop(seed uint64, trace *Trace) *Loop {
	return &Loop{seed: seed, rand: rand.New(rand.NewPCG(seed, 0x6b696c6f72616674)), trace: trace}
}

// Now returns the simulated time since the start of the run.
func (l *Loop) Now() time.Duration { return l.now }

// Steps returns the number of steps that ran.
func (l *Loop) Steps() uint64 { return l.steps }

// between returns a uniformly distributed duration in [lo, hi].
func (l *Loop) between(lo, hi time.Duration) time.Duration {
	if hi <= lo {
		return lo
	}
	return lo + time.Duration(l.rand.Int64N(int64(hi-lo)+1))
}

// chance returns true with a probability of perMille in a thousand.
func (l *Loop) chance(perMille int) bool { return l.rand.IntN(1000) < perMille }

// After runs step at now+d. The step belongs to no node, so no crash discards it.
func (l *Loop) After(d time.Duration, name string, step func()) {
	l.push(&event{at: l.now + max(d, 0), name: name, run: step})
}

// Run runs steps until done returns true after one of them, simulated time would pass the
// deadline, or no step is left. done may be nil. Run reports whether done returned true. After
// stepsMax steps it returns an error: the cluster is in a livelock.
func (l *Loop) Run(deadline time.Duration, stepsMax uint64, done func() bool) (bool, error) {
	for limit := l.steps + stepsMax; ; {
		if done != nil && done() {
			return true, nil
		}
		if len(l.events) == 0 || l.events[0].at > deadline {
			l.now = max(l.now, deadline)
			return false, nil
		}
		if l.steps >= limit {
			return false, fmt.Errorf("more than %d steps before %v: the cluster is in a livelock", stepsMax, deadline)
		}
		l.step(heap.Pop(&l.events).(*event))
	}
}

// step runs one event, or postpones it while its environment is paused.
func (l *Loop) step(e *event) {
	if e.env != nil {
		if e.env.closed {
			return
		}
		if e.env.pausedUntil > e.at {
			e.at = e.env.pausedUntil // seq stays, and with it the order
			heap.Push(&l.events, e)
			return
		}
	}
	if e.timer != nil && !e.timer.fire() {
		return
	}
	l.now = e.at
	l.steps++
	l.trace.step(l.now, e)
	if e.env != nil && e.env.runStep != nil {
		e.env.runStep(e.name, e.run)
		return
	}
	e.run()
}

func (l *Loop) push(e *event) {
	l.seq++
	e.seq = l.seq
	heap.Push(&l.events, e)
}

type event struct {
	at    time.Duration
	seq   uint64
	env   *Env   // nil: the event belongs to no environment
	name  string // of the queue
	timer *timer // nil: no timer
	run   func()
}

type eventHeap []*event

func (h eventHeap) Len() int { return len(h) }
func (h eventHeap) Less(i, k int) bool {
	if h[i].at != h[k].at {
		return h[i].at < h[k].at
	}
	return h[i].seq < h[k].seq
}
func (h eventHeap) Swap(i, k int) { h[i], h[k] = h[k], h[i] }
func (h *eventHeap) Push(x any)   { *h = append(*h, x.(*event)) }
func (h *eventHeap) Pop() any {
	old := *h
	e := old[len(old)-1]
	old[len(old)-1] = nil
	*h = old[:len(old)-1]
	return e
}

var _ env.Env = (*Env)(nil)

// Env is the environment of one incarnation of a node, or of one client. Close ends the
// incarnation as a crash does: none of its pending steps runs.
type Env struct {
	loop        *Loop
	name        string
	id          uint64
	clock       clock
	slowUpTo    time.Duration // the clock's reading at the end of its last loss of time; 0: it has lost none
	fastUntil   time.Duration // the simulated time at the end of its last gain; likewise
	pausedUntil time.Duration
	slowQueues  map[string]delayRange // of steps, by name of the queue
	stepTime    time.Duration         // of each step of a queue; see CPU
	cpuTime     time.Duration         // of all steps so far
	closed      bool
	runStep     func(queue string, step func()) // runs every step; nil: steps run directly
}

// NewEnv returns a new environment. Its clock runs at ratePPM millionths of simulated time;
// 1,000,000 is exact.
func (l *Loop) NewEnv(name string, ratePPM int64) *Env {
	l.envs++
	c := clock{since: l.now, until: l.now, origin: l.between(0, time.Hour), ratePPM: ratePPM}
	return &Env{loop: l, name: name, id: l.envs, clock: c}
}

// Close discards all pending steps and timers, and ignores later ones.
func (e *Env) Close() { e.closed = true }

// Pause postpones all steps and timers until the given simulated time, like SIGSTOP. The clock
// continues.
func (e *Env) Pause(until time.Duration) { e.pausedUntil = max(e.pausedUntil, until) }

// Slow delays every step of the queues with a name by up to d. 0 ends that.
func (e *Env) Slow(name string, d time.Duration) { e.slowBetween(name, delayRange{0, d}) }

type delayRange struct{ least, most time.Duration }

func (e *Env) slowBetween(name string, d delayRange) {
	if e.slowQueues == nil {
		e.slowQueues = make(map[string]delayRange)
	}
	e.slowQueues[name] = d
}

// Jump moves the clock forward by d. Pending timers do not fire earlier.
func (e *Env) Jump(d time.Duration) { e.clock.origin += d }

// after runs step after d, outside of any queue, unless the environment is closed by then.
func (e *Env) after(d time.Duration, name string, step func()) {
	if e.closed {
		return
	}
	e.loop.push(&event{at: e.loop.now + max(d, 0), env: e, name: name, run: step})
}

// Now implements env.Env.
func (e *Env) Now() time.Duration { return e.clock.read(e.loop.now) }

// Uint64 implements env.Env.
func (e *Env) Uint64() uint64 { return e.loop.rand.Uint64() }

// AfterFunc implements env.Env.
func (e *Env) AfterFunc(d time.Duration, q env.Queue, step func()) env.Timer {
	t := &timer{due: e.Now() + max(d, 0)}
	if e.closed {
		t.spent = true
		return t
	}
	at := e.clock.after(e.loop.now, d)
	e.loop.push(&event{at: at, env: e, name: "timer", timer: t, run: func() { q.Submit(step) }})
	return t
}

// timer is an env.Timer. spent is true once it has fired or was stopped.
type timer struct {
	spent bool
	due   time.Duration // by the clock of its environment
}

func (t *timer) fire() bool { return t.Stop() }

// Stop implements env.Timer.
func (t *timer) Stop() bool {
	was := t.spent
	t.spent = true
	return !was
}

// NewQueue implements env.Env.
func (e *Env) NewQueue(name string) env.Queue { return &queue{env: e, name: name} }

// NewPool implements env.Env. Steps take no simulated time, so the number of workers does not
// matter. The pool runs its steps in random order.
func (e *Env) NewPool(name string, workers int) env.Queue { return &pool{env: e, name: name} }

const (
	queueDelayMax = 20 * time.Microsecond // between Submit and the step, usually
	stallMax      = 5 * time.Millisecond  // the same for one step in stallOneIn
	stallOneIn    = 500
)

// queueDelay returns a random delay between Submit and the step, and counts the step's CPU time.
func (e *Env) queueDelay(name string) time.Duration {
	e.cpuTime += e.stepTime
	if d := e.slowQueues[name]; d.most > 0 {
		return e.loop.between(d.least, d.most)
	}
	if e.loop.rand.IntN(stallOneIn) == 0 {
		return e.loop.between(0, stallMax)
	}
	return e.stepTime + e.loop.between(0, queueDelayMax)
}

// queue runs its steps in order, one event each.
type queue struct {
	env       *Env
	name      string
	waiting   []func()
	head      int
	scheduled bool // an event of this queue is pending
}

// Submit implements env.Queue.
func (q *queue) Submit(step func()) {
	if q.env.closed {
		return
	}
	q.waiting = append(q.waiting, step)
	if !q.scheduled {
		q.schedule()
	}
}

func (q *queue) schedule() {
	q.scheduled = true
	q.env.loop.push(&event{at: q.env.loop.now + q.env.queueDelay(q.name), env: q.env, name: q.name, run: q.next})
}

func (q *queue) next() {
	step := q.waiting[q.head]
	q.waiting[q.head] = nil
	q.head++
	if q.head == len(q.waiting) {
		q.waiting, q.head = q.waiting[:0], 0
	}
	q.scheduled = false
	step()
	if q.head < len(q.waiting) && !q.scheduled {
		q.schedule()
	}
}

// pool runs its steps in random order.
type pool struct {
	env  *Env
	name string
}

// Submit implements env.Queue.
func (p *pool) Submit(step func()) {
	if p.env.closed {
		return
	}
	p.env.loop.push(&event{at: p.env.loop.now + p.env.queueDelay(p.name), env: p.env, name: p.name, run: step})
}
