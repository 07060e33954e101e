package node

import (
	"sync"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

// joinersMax is the waitersMax of a read that any client may ask for.
const joinersMax = 10_000

// follower keeps the node's copy of something in the meta shard up to date, for callers that wait for it. It is safe
// for concurrent use. If all calls and the ends of all reads are steps of one queue, so are all of its callbacks.
//
// Invariants:
//   - One read runs at a time, so none installs an older record than the one before it.
//   - refresh is never answered by a read that began before the call. Only join is.
//   - The next read begins after the callers of the last one have been answered.
type follower struct {
	now func() time.Duration
	// read reads the meta shard, installs the result, and calls done once. began is not later than its start.
	read func(began time.Duration, done func(error))
	// backOff delays what follows a read that has failed. It is optional.
	backOff func(next func())
	// waitersMax bounds the callers that wait for one read. Further ones get ErrBusy. 0: they have their own bound.
	waitersMax int

	mu      sync.Mutex
	busy    bool          // with a read, its answers, or the pause after it
	began   time.Duration // of the last read
	current []func(error) // wait for the read that runs; nil: none does
	next    []func(error) // wait for the next one
}

// refresh calls done with the outcome of a read that begins from now on.
func (f *follower) refresh(done func(error)) { f.wait(false, done) }

// join calls done with the outcome of the read that runs, or else of the next one. It returns the age of that read.
func (f *follower) join(done func(error)) (age time.Duration) { return f.wait(true, done) }

func (f *follower) wait(joins bool, done func(error)) (age time.Duration) {
	f.mu.Lock()
	waiters := &f.next
	if joins && f.current != nil {
		waiters, age = &f.current, f.now()-f.began
	}
	if f.waitersMax > 0 && len(*waiters) == f.waitersMax {
		f.mu.Unlock()
		done(shard.ErrBusy)
		return age
	}
	*waiters = append(*waiters, done)
	idle := !f.busy
	f.busy = true
	f.mu.Unlock()
	if idle {
		f.readNext()
	}
	return age
}

// readNext is called by whoever has set busy. It clears it if nobody waits.
func (f *follower) readNext() {
	f.mu.Lock()
	began, wanted := f.now(), f.next != nil
	f.busy, f.began = wanted, began
	f.current, f.next = f.next, nil
	f.mu.Unlock()
	if wanted {
		f.read(began, f.answer)
	}
}

func (f *follower) answer(err error) {
	f.mu.Lock()
	waiters := f.current
	f.current = nil
	f.mu.Unlock()
	for _, done := range waiters {
		done(err)
	}
	if err != nil && f.backOff != nil {
		f.backOff(f.readNext)
		return
	}
	f.readNext()
}
