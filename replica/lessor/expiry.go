package lessor

import (
	"math"
	"time"

	"github.com/kiloraft/kiloraft/internal/env"
)

// expiry ends the leases whose deadlines have passed. Its one timer also serves checkpoints and the lease clock.
//
// A leader that has lost its majority cannot answer keep-alives, but it could propose the end of their leases, and commit
// that later. So leases expire only after a confirmation of the leadership, and after the requests that waited for it.
// No lease becomes overdue while that confirmation is in flight: its keep-alive may be in time, and wait for the next one.
//
// Invariant: a lease in stateAlive is either in deadlines or in overdue. A keep-alive renews it in both cases.
type expiry struct {
	deadlines    alarmHeap
	overdue      overdueQueue
	confirmation confirmation
	confirmingAt time.Duration // when the confirmation was wanted
	marking      int           // leases in stateMarking

	// graceUntil: no lease expires before, because the leader has stood still. No grace begins until the leases
	// that the last one has held back have had their turn: a leader that is always slow must not keep them forever.
	graceUntil time.Duration
	// graceCoversOutage: the grace was begun or extended for an outage, which happens once for each grace.
	graceCoversOutage bool

	timer      env.Timer // nil without leases in stateAlive
	timerAt    time.Duration
	nextTickAt time.Duration // at the earliest
}

// confirmation is the state of the confirmation that overdue leases wait for.
type confirmation byte

const (
	confirmationNone confirmation = iota
	confirmationWanted
	confirmationAsked
)

const (
	tickInterval     = 100 * time.Millisecond
	alarmsPerTickMax = 50_000 // keeps a step short
	// A tick begins the end of as many leases as bring those that are ending to endingMax, and of at least
	// expiriesPerTickMin while the fresh lane keeps up. So the others wait in the overdueQueue, and not in that lane,
	// which keeps their order.
	endingMax          = 1000
	expiriesPerTickMin = 100
	// stallMin is the delay of a tick or of a confirmation from which the leader counts as having stood still.
	stallMin = time.Second

	never time.Duration = math.MaxInt64
)

// renew gives a lease its whole TTL.
func (l *lease) renew(now time.Duration) {
	l.renewedAt, l.inherited = now, false
	l.deadline.at = deadlineAfter(now, l.ttl)
}

// deadlineAfter returns now+d without an overflow: the longest TTL nearly fills a Duration.
func deadlineAfter(now, d time.Duration) time.Duration { return min(now, never-d) + d }

// schedule makes a lease alive until its deadline.
func (t *term) schedule(l *lease) {
	l.state = stateAlive
	t.deadlines.set(&l.deadline)
	if l.renewed || (l.keptAlive && !l.checkpointed) { // the record lacks its last keep-alive
		t.checkpoints.plan(l)
	}
	if !l.renewed {
		t.clock.users[ttlClass(l.ttl)]++
	}
	t.setTimer()
}

func (t *term) unschedule(l *lease) {
	t.deadlines.clear(&l.deadline)
	t.overdue.remove(l)
	t.checkpoints.alarms.clear(&l.checkpoint)
	if !l.renewed {
		t.clock.users[ttlClass(l.ttl)]--
	}
	if len(t.deadlines) == 0 && t.overdue.empty() {
		t.stopTimer()
	}
}

// extend serves a keep-alive of a lease in stateAlive whose record covers it.
func (t *term) extend(l *lease, now time.Duration) {
	t.overdue.remove(l)
	if !l.renewed {
		t.clock.users[ttlClass(l.ttl)]-- // schedule counts it again
	}
	l.keptAlive = true
	l.renew(now)
	t.schedule(l)
}

// setTimer makes sure of a tick when there is work. A tick that comes early finds nothing to do.
func (t *term) setTimer() {
	at := min(t.deadlines.next(), t.checkpoints.alarms.next(), t.clock.nextLog())
	if !t.overdue.empty() && t.confirmation == confirmationNone {
		at = min(at, t.graceUntil)
	}
	if at == never {
		return
	}
	now := t.cfg.Env.Now()
	if at = max(at, t.nextTickAt, now); t.timer != nil && t.timerAt <= at {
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
	if t.overdue.empty() && now >= t.graceUntil {
		t.graceUntil = 0
	}
	t.noteStall(t.timerAt, now)
	t.nextTickAt = now + tickInterval
	for n := 0; n < alarmsPerTickMax && t.confirmation != confirmationAsked && t.deadlines.next() <= now; n++ {
		l := t.deadlines[0].lease
		t.deadlines.clear(&l.deadline)
		t.checkpoints.alarms.clear(&l.checkpoint)
		t.overdue.add(l)
	}
	if !t.overdue.empty() && t.confirmation == confirmationNone && now >= t.graceUntil {
		t.confirmation, t.confirmingAt = confirmationWanted, now
		t.confirm()
	}
	t.writeCheckpoints(now)
	if t.clock.nextLog() <= now {
		t.logClock(now)
	}
	t.setTimer()
}

// noteStall begins a grace if something that was expected at a time is much later. Holders could not renew meanwhile.
func (t *term) noteStall(expectedAt, now time.Duration) {
	if now-expectedAt >= stallMin && t.graceUntil == 0 {
		t.graceUntil, t.graceCoversOutage = now+grace, false
	}
}

// noteOutage begins or extends a grace if the leader has just outlasted an outage, which may have begun long before a
// deadline. Holders have given up their connections by then, so they get more time than after a stall.
func (t *term) noteOutage(now time.Duration) {
	if t.graceUntil != 0 && t.graceCoversOutage {
		return
	}
	if endedAt := t.cfg.OutageEndedAt(); endedAt > t.clock.termAt && now < endedAt+2*grace {
		t.graceUntil, t.graceCoversOutage = max(t.graceUntil, endedAt+2*grace), true
	}
}

// expireOverdue is called with the outcome of the confirmation.
func (t *term) expireOverdue(confirmed bool) {
	now := t.cfg.Env.Now()
	t.confirmation = confirmationNone
	t.noteOutage(now)
	if t.noteStall(t.confirmingAt, now); confirmed && now >= t.graceUntil {
		t.graceUntil = 0
		room := max(endingMax-int(t.stats.ending.Load()), expiriesPerTickMin-len(t.fresh.waiting))
		for n := room - t.marking; n > 0 && !t.overdue.empty(); n-- {
			t.save(t.overdue.pick(), stateMarking)
			t.stats.expired.Add(1)
		}
	}
	t.setTimer()
}
