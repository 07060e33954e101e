package envtest

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/kiloraft/kiloraft/internal/env"
)

// Env runs steps on the goroutine that drives it, in order of their time, then of submission. Only
// one goroutine may drive it. Any may call the methods of env.Env and env.Queue.
type Env struct {
	// Shuffle lets the seed choose the queue that runs next. A timer then fires only when all
	// queues are empty, and its step goes through its queue.
	Shuffle bool
	// Idle, if set, is called when all queues are empty, before time passes. It can wait for
	// other goroutines that are about to submit a step.
	Idle func()
	// Trace, if set, is called before each step with the name of its queue.
	Trace func(queue string)

	mu     sync.Mutex // guards what follows, and the steps of all queues
	now    time.Duration
	random uint64
	serial uint64            // of the last step or timer
	ready  []*Queue          // the queues that have steps
	timers []*timer          // in order of time, then of serial
	named  map[string]*Queue // the last queue of each name
	own    Queue             // of Submit
}

var _ env.Env = (*Env)(nil)

// New returns an environment whose clock shows 0. seed determines its random numbers.
func New(seed uint64) *Env { return &Env{random: seed} }

// Now implements env.Env.
func (e *Env) Now() time.Duration {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.now
}

// Uint64 implements env.Env. The numbers are a splitmix64 sequence.
func (e *Env) Uint64() uint64 {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.nextRandom()
}

func (e *Env) nextRandom() uint64 {
	e.random += 0x9e3779b97f4a7c15
	z := e.random
	z = (z ^ z>>30) * 0xbf58476d1ce4e5b9
	z = (z ^ z>>27) * 0x94d049bb133111eb
	return z ^ z>>31
}

// NewQueue implements env.Env.
func (e *Env) NewQueue(name string) env.Queue {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.named == nil {
		e.named = map[string]*Queue{}
	}
	e.named[name] = &Queue{env: e, name: name}
	return e.named[name]
}

// NewPool implements env.Env. The pool runs one step at a time.
func (e *Env) NewPool(name string, _ int) env.Queue { return e.NewQueue(name) }

// Queue returns the last queue or pool that was made with the name, or nil.
func (e *Env) Queue(name string) *Queue {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.named[name]
}

// Submit implements env.Queue, so that the environment can stand in wherever a queue is needed.
func (e *Env) Submit(step func()) { e.submit(&e.own, step) }

func (e *Env) submit(q *Queue, run func()) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.serial++
	if q.steps = append(q.steps, step{e.serial, q, run}); len(q.steps) == 1 {
		e.ready = append(e.ready, q)
	}
}

// AfterFunc implements env.Env.
func (e *Env) AfterFunc(d time.Duration, q env.Queue, run func()) env.Timer {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.serial++
	t := &timer{step: step{e.serial, q, run}, env: e, at: e.now + max(d, 0)}
	i, _ := slices.BinarySearchFunc(e.timers, t, compareTimers)
	e.timers = slices.Insert(e.timers, i, t)
	return t
}

// After runs step when d has passed.
func (e *Env) After(d time.Duration, step func()) env.Timer { return e.AfterFunc(d, e, step) }

// Timers returns the number of timers that have neither fired nor been stopped.
func (e *Env) Timers() int {
	e.mu.Lock()
	defer e.mu.Unlock()
	return len(e.timers)
}

// Pending returns the number of steps and timers that have yet to run.
func (e *Env) Pending() int {
	e.mu.Lock()
	defer e.mu.Unlock()
	n := len(e.timers)
	for _, q := range e.ready {
		n += len(q.steps)
	}
	return n
}

// Queue is a queue or a pool of an Env. A test runs single queues to choose an order of steps.
type Queue struct {
	env   *Env
	name  string
	steps []step
}

// Submit implements env.Queue.
func (q *Queue) Submit(step func()) { q.env.submit(q, step) }

// Len returns the number of queued steps.
func (q *Queue) Len() int {
	q.env.mu.Lock()
	defer q.env.mu.Unlock()
	return len(q.steps)
}

// Step runs the first step of the queue. It returns false if the queue is empty.
func (q *Queue) Step() bool { return q.env.runFirst(q) }

type step struct {
	serial uint64
	queue  env.Queue
	run    func()
}

type timer struct {
	step
	env *Env
	at  time.Duration
}

func compareTimers(a, b *timer) int {
	return cmp.Or(cmp.Compare(a.at, b.at), cmp.Compare(a.serial, b.serial))
}

// Stop implements env.Timer.
func (t *timer) Stop() bool {
	e := t.env
	e.mu.Lock()
	defer e.mu.Unlock()
	i, pending := slices.BinarySearchFunc(e.timers, t, compareTimers)
	if pending {
		e.timers = slices.Delete(e.timers, i, i+1)
	}
	return pending
}
