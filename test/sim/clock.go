package sim

import (
	"container/heap"
	"slices"
	"time"
)

// clock is the monotonic clock of an Env. It reads origin at the simulated time since. From then on it runs at
// faultPPM up to the simulated time until, and at ratePPM afterwards. No fault makes it go back.
type clock struct {
	origin            time.Duration
	since, until      time.Duration
	faultPPM, ratePPM int64      // in millionths of simulated time
	earlier           ClockError // up to since
}

// ClockError is what faults have done to a clock in total. The two sums do not cancel out, and never decrease. So
// the difference between two samples bounds the error of any duration that the clock measured between them.
type ClockError struct {
	Lost   time.Duration // while the clock was stopped or slow
	Gained time.Duration // while it was fast, and in leaps
}

func scaled(d time.Duration, ppm int64) time.Duration { return d * time.Duration(ppm) / 1_000_000 }

func (c *clock) read(now time.Duration) time.Duration {
	return c.origin + scaled(min(now, c.until)-c.since, c.faultPPM) + scaled(max(now-c.until, 0), c.ratePPM)
}

// after returns the simulated time at which the clock has advanced by d from now.
func (c *clock) after(now, d time.Duration) time.Duration {
	if d <= 0 {
		return now
	}
	if now < c.until {
		faulty := scaled(c.until-now, c.faultPPM)
		if d <= faulty {
			return now + d*1_000_000/time.Duration(c.faultPPM)
		}
		now, d = c.until, d-faulty
	}
	return now + d*1_000_000/time.Duration(c.ratePPM)
}

// ClockError returns the error of the clock so far. The rate that was passed to NewEnv counts as correct.
func (e *Env) ClockError() ClockError {
	c := &e.clock
	d := scaled(min(e.loop.now, c.until)-c.since, c.faultPPM-c.ratePPM)
	return ClockError{Lost: c.earlier.Lost + max(-d, 0), Gained: c.earlier.Gained + max(d, 0)}
}

// SetClockRate lets the clock and the timers run at ratePPM millionths of simulated time until the given simulated
// time. 0 stops them, while steps continue to run. It replaces an earlier call.
func (e *Env) SetClockRate(ratePPM int64, until time.Duration) { e.changeClock(0, ratePPM, until) }

// Freeze is Pause for a virtual machine: the clock and the timers do not count the pause.
func (e *Env) Freeze(until time.Duration) {
	e.Pause(until)
	e.SetClockRate(0, e.pausedUntil)
}

// Leap moves the clock forward by d. Unlike with Jump, pending timers fire that much earlier.
func (e *Env) Leap(d time.Duration) { e.changeClock(d, e.clock.faultPPM, e.clock.until) }

// changeClock starts a new segment of the clock, and reschedules the pending timers.
func (e *Env) changeClock(leap time.Duration, faultPPM int64, until time.Duration) {
	now, earlier := e.loop.now, e.ClockError()
	earlier.Gained += leap
	e.clock = clock{origin: e.Now() + leap, since: now, until: max(until, now), faultPPM: faultPPM,
		ratePPM: e.clock.ratePPM, earlier: earlier}
	e.noteFault(leap)
	for _, pending := range e.loop.events {
		if pending.env == e && pending.timer != nil {
			pending.at = e.clock.after(now, pending.timer.due-e.Now())
		}
	}
	heap.Init(&e.loop.events)
}

// repairClock ends a fault of the clock early.
func (e *Env) repairClock() {
	if e.clock.until > e.loop.now {
		e.SetClockRate(e.clock.ratePPM, e.loop.now)
	}
}

// noteFault records the clock's new segment for the checks of promises about time.
func (e *Env) noteFault(leap time.Duration) {
	c, l := &e.clock, e.loop
	if c.faultPPM < c.ratePPM && c.until > l.now {
		e.slowUpTo = max(e.slowUpTo, c.read(c.until))
	}
	if c.faultPPM > c.ratePPM {
		e.fastUntil = max(e.fastUntil, c.until)
	}
	if leap > 0 {
		e.fastUntil = max(e.fastUntil, l.now)
	}
	if !slices.Contains(l.faulty, e) {
		l.faulty = append(l.faulty, e)
	}
}

// mayOverrun reports whether a fault lets this environment believe in a promise of duration d that is over for the
// one who made it. That takes a loss of time here, or a gain elsewhere, within the last d.
func (e *Env) mayOverrun(d time.Duration) bool {
	d = d * exactClockRate / (exactClockRate - clockDriftMaxPPM)
	return (e.slowUpTo != 0 && e.Now() < e.slowUpTo+d) || slices.ContainsFunc(e.loop.faulty, func(other *Env) bool {
		return other != e && other.fastUntil != 0 && e.loop.now < other.fastUntil+d
	})
}

// fastestNow returns the simulated time plus all that clocks have gained by faults. Apart from its drift, no clock
// measures a longer duration than this one.
func (l *Loop) fastestNow() time.Duration {
	now := l.now
	for _, e := range l.faulty {
		now += e.ClockError().Gained
	}
	return now
}
