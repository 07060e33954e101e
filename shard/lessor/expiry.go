package lessor

import (
	"container/heap"
	"math"
	"time"

	"github.com/kiloraft/kiloraft/internal/env"
	"github.com/kiloraft/kiloraft/shard"
)

// expiry ends the leases whose deadlines have passed, with one timer for all.
//
// The lease clock counts the time during which the meta shard had leaders. Each record has its value at the grant. While
// there are leases that were never renewed, it is logged once a minute. A new leader goes on from the largest value in
// any record.
//
// Invariant: the lease clock has advanced by no more than the time that has passed since any grant.
type expiry struct {
	deadlines deadlineHeap // the leases in stateAlive
	unrenewed int          // of these

	timer      env.Timer // nil without such leases
	timerAt    time.Duration
	nextTickAt time.Duration // at the earliest

	clockOffset time.Duration // of the lease clock from the node's
	logClockAt  time.Duration // never while a write of the clock is in flight
}

const (
	tickInterval = 100 * time.Millisecond
	// expiriesPerTickMax spreads the work after a change of leader, when many leases have the same deadline.
	expiriesPerTickMax = 100
	clockInterval      = time.Minute

	never time.Duration = math.MaxInt64
)

func (t *term) clock() time.Duration { return t.cfg.Env.Now() + t.clockOffset }

// takeOver takes over the leases of earlier terms.
func (t *term) takeOver(records []record) {
	var clock time.Duration
	for i := range records {
		clock = max(clock, records[i].clock)
	}
	now := t.cfg.Env.Now()
	t.clockOffset, t.logClockAt = clock-now, now+clockInterval
	for _, r := range records {
		switch {
		case r.id == clockID:
		case r.ending:
			t.beginEnd(t.add(r))
		case r.renewed:
			t.schedule(t.add(r), r.ttl)
		default: // its first keep-alive may be waiting for this leader
			t.schedule(t.add(r), max(r.ttl-(clock-r.clock), shard.LeaseTTLMin))
		}
	}
}

// schedule makes a lease alive for some time.
func (t *term) schedule(l *lease, remaining time.Duration) {
	l.state, l.deadline = stateAlive, deadlineAfter(t.cfg.Env.Now(), remaining)
	heap.Push(&t.deadlines, l)
	if !l.renewed {
		t.unrenewed++
	}
	t.setTimer()
}

func (t *term) unschedule(l *lease) {
	heap.Remove(&t.deadlines, l.place)
	if !l.renewed {
		t.unrenewed--
	}
	if len(t.deadlines) == 0 {
		t.stopTimer()
	}
}

// extend gives a lease its whole TTL again. The timer stays: a tick that comes early finds nothing to do.
func (t *term) extend(l *lease, now time.Duration) {
	l.deadline = deadlineAfter(now, l.ttl)
	heap.Fix(&t.deadlines, l.place)
}

// deadlineAfter returns now+d without an overflow: the longest TTL nearly fills a Duration.
func deadlineAfter(now, d time.Duration) time.Duration { return min(now, never-d) + d }

// setTimer makes sure of a tick at the first deadline, and when the clock is to be logged.
func (t *term) setTimer() {
	if len(t.deadlines) == 0 {
		return
	}
	now := t.cfg.Env.Now()
	at := min(t.deadlines[0].deadline, now+clockInterval)
	if t.unrenewed > 0 {
		at = min(at, t.logClockAt)
	}
	if at = max(at, t.nextTickAt); t.timer != nil && t.timerAt <= at {
		return
	}
	t.stopTimer()
	t.timerAt = at
	t.timer = t.after(at-now, func() {
		if t.timer != nil && t.timerAt == at { // else it was replaced while its step was queued
			t.tick()
		}
	})
}

func (t *term) stopTimer() {
	if t.timer != nil {
		t.timer.Stop()
		t.timer = nil
	}
}

func (t *term) tick() {
	t.stopTimer()
	now := t.cfg.Env.Now()
	t.nextTickAt = now + tickInterval
	for n := 0; n < expiriesPerTickMax && len(t.deadlines) > 0 && t.deadlines[0].deadline <= now; n++ {
		t.save(t.deadlines[0], stateMarking)
		t.stats.expired.Add(1)
	}
	if t.unrenewed > 0 && t.logClockAt <= now {
		t.logClockAt = never
		t.write((&record{id: clockID, clock: t.clock()}).put(), func() {
			t.logClockAt = now + clockInterval
			t.setTimer()
		})
	}
	t.setTimer()
}

// deadlineHeap implements heap.Interface. The earliest deadline is first.
type deadlineHeap []*lease

func (h deadlineHeap) Len() int           { return len(h) }
func (h deadlineHeap) Less(i, k int) bool { return h[i].deadline < h[k].deadline }

func (h deadlineHeap) Swap(i, k int) {
	h[i], h[k] = h[k], h[i]
	h[i].place, h[k].place = i, k
}

func (h *deadlineHeap) Push(x any) {
	l := x.(*lease)
	l.place, *h = len(*h), append(*h, l)
}

func (h *deadlineHeap) Pop() any {
	last := len(*h) - 1
	l := (*h)[last]
	(*h)[last], *h = nil, (*h)[:last]
	return l
}
