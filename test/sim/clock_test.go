package sim

import (
	"testing"
	"time"
)

// In each case, a fault begins after 1 s. One timer was set to 3 s at the start, and another is set to 2 s right after
// the fault has begun. A step is submitted at the same time.
func TestClockFaults(t *testing.T) {
	const s = time.Second
	for _, c := range []struct {
		name               string
		fault              func(*Env)
		step, early, later time.Duration // when the step runs and the timers fire
		err                ClockError
	}{
		{"Pause", func(e *Env) { e.Pause(5 * s) }, 5 * s, 5 * s, 5 * s, ClockError{}},
		{"Freeze", func(e *Env) { e.Freeze(5 * s) }, 5 * s, 7 * s, 7 * s, ClockError{Lost: 4 * s}},
		{"FreezeTwice", func(e *Env) { e.Freeze(5 * s); e.Freeze(2 * s) }, 5 * s, 7 * s, 7 * s, ClockError{Lost: 4 * s}},
		{"Stop", func(e *Env) { e.SetClockRate(0, 5*s) }, s, 7 * s, 7 * s, ClockError{Lost: 4 * s}},
		{"Slow", func(e *Env) { e.SetClockRate(100_000, 11*s) }, s, 12 * s, 12 * s, ClockError{Lost: 9 * s}},
		{"Fast", func(e *Env) { e.SetClockRate(10_000_000, 2*s) }, s, 1200 * s / 1000, 1200 * s / 1000,
			ClockError{Gained: 9 * s}},
		{"Leap", func(e *Env) { e.Leap(s) }, s, 2 * s, 3 * s, ClockError{Gained: s}},
		{"LeapPastTimer", func(e *Env) { e.Leap(9 * s) }, s, s, 3 * s, ClockError{Gained: 9 * s}},
		{"LeapWhileStopped", func(e *Env) { e.SetClockRate(0, 5*s); e.Leap(s) }, s, 6 * s, 7 * s,
			ClockError{Lost: 4 * s, Gained: s}},
	} {
		t.Run(c.name, func(t *testing.T) {
			l := NewLoop(1, NewTrace(nil))
			e := l.NewEnv("n1", 1_000_000)
			q, start, fired := e.NewQueue("q"), e.Now(), 0
			expect := func(what string, want time.Duration) func() {
				return func() {
					if fired++; l.Now() < want || l.Now() > want+3*stallMax {
						t.Errorf("%s ran at %v, want %v", what, l.Now(), want)
					}
				}
			}
			e.AfterFunc(3*s, q, expect("the early timer", c.early))
			l.After(s, "fault", func() {
				c.fault(e)
				q.Submit(expect("the step", c.step))
				e.AfterFunc(2*s, q, expect("the later timer", c.later))
			})
			for last := start; l.Now() < 20*s; last = e.Now() {
				if _, err := l.Run(l.Now()+s/10, 1000, nil); err != nil {
					t.Fatal(err)
				}
				if e.Now() < last {
					t.Fatalf("the clock went back from %v to %v", last, e.Now())
				}
			}
			want := 20*s + c.err.Gained - c.err.Lost
			if got := e.Now() - start; fired != 3 || got != want || e.ClockError() != c.err {
				t.Errorf("%d of 3 steps ran, and the clock counted %v with the error %+v; want %v and %+v",
					fired, got, e.ClockError(), want, c.err)
			}
		})
	}
}
