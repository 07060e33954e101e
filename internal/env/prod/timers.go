package prod

import (
	"sync"
	"time"

	"github.com/kiloraft/kiloraft/internal/env"
)

// longDelay is the least delay of a long timer. Shorter ones are frequent, and end soon after Close by themselves.
const longDelay = time.Second

// longTimers holds the steps of pending timers in place of the runtime. A step refers to its node, so the runtime would
// keep all of a closed node in memory until its last timer is due. It may keep the function of a stopped timer, too.
type longTimers struct {
	mu      sync.Mutex
	submits map[*longTimer]func() // nil after close
}

type longTimer struct {
	all   *longTimers
	timer *time.Timer
}

func newLongTimers() *longTimers { return &longTimers{submits: map[*longTimer]func(){}} }

func (all *longTimers) afterFunc(d time.Duration, q env.Queue, step func()) env.Timer {
	t := &longTimer{all: all}
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.submits != nil {
		all.submits[t] = func() { q.Submit(step) }
		t.timer = time.AfterFunc(d, t.fire)
	}
	return t
}

func (all *longTimers) close() {
	all.mu.Lock()
	defer all.mu.Unlock()
	for t := range all.submits {
		t.timer.Stop()
	}
	all.submits = nil
}

// take returns nil if the timer has fired or was stopped.
func (t *longTimer) take() (submit func()) {
	t.all.mu.Lock()
	defer t.all.mu.Unlock()
	submit = t.all.submits[t]
	delete(t.all.submits, t)
	return submit
}

func (t *longTimer) fire() {
	submit := t.take()
	if submit != nil {
		submit()
	}
}

// Stop implements env.Timer.
func (t *longTimer) Stop() bool {
	pending := t.take() != nil
	if pending {
		t.timer.Stop()
	}
	return pending
}
