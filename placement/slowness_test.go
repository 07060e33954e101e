package placement

import (
	"testing"
	"time"
)

// TestDelays lets a node answer probes for some time in some way, and then in another way.
func TestDelays(t *testing.T) {
	const ms = time.Millisecond
	every := func(n int, slow, fast time.Duration) func(i int) time.Duration {
		return func(i int) time.Duration {
			if i%n == 0 {
				return slow
			}
			return fast
		}
	}
	well := every(1, ms, ms)
	for _, c := range []struct {
		name         string
		first, then  func(i int) time.Duration
		thenFor      time.Duration
		slow, atLast bool // after five minutes of first, and after thenFor of then
	}{
		{"fast", well, well, 0, false, false},
		{"far away", every(1, 400*ms, 400*ms), well, 0, false, false},
		{"far away, and then slower for a moment", every(1, 300*ms, 300*ms), every(100, 700*ms, 300*ms), time.Minute, false, false},
		{"always slower than any distance", every(1, 600*ms, 600*ms), well, 0, true, true},
		{"every third answer is slow", every(3, 800*ms, ms), well, 0, true, true},
		{"every eighth answer is slow", every(8, 800*ms, ms), well, 0, false, false},
		{"well for half a minute", every(3, 800*ms, ms), well, 30 * time.Second, true, true},
		{"well for long", every(3, 800*ms, ms), well, 90 * time.Second, true, false},
		{"better, but not well", every(3, 800*ms, ms), every(15, 800*ms, ms), 10 * time.Minute, true, true},
		{"now and then", every(3, 800*ms, ms), every(60, 800*ms, ms), 3 * time.Minute, true, false},
		{"one long stop", well, every(1, 3*time.Second, 0), 6 * ProbeInterval, false, false},
	} {
		var d Delays
		now := time.Hour
		answer := func(delay func(i int) time.Duration, duration time.Duration) {
			for i := range int(duration / ProbeInterval) {
				now += ProbeInterval
				d.Add(Answer{Delay: delay(i)}, now)
			}
		}
		answer(c.first, 5*time.Minute)
		if got := d.SlowFor(now); (got > 0) != c.slow || got > 5*time.Minute {
			t.Errorf("%s: slow for %v", c.name, got)
		}
		answer(c.then, c.thenFor)
		if got := d.SlowFor(now); (got > 0) != c.atLast {
			t.Errorf("%s: slow for %v at last", c.name, got)
		}
	}
}

func TestJudgeSlowness(t *testing.T) {
	for _, c := range []struct {
		found []time.Duration // by the other nodes
		want  time.Duration
	}{
		{nil, 0},
		{[]time.Duration{0}, 0},
		{[]time.Duration{5}, 5},
		{[]time.Duration{5, 0}, 0}, // the one that finds it slow may be slow itself
		{[]time.Duration{5, 9}, 5},
		{[]time.Duration{9, 0, 5}, 5},
		{[]time.Duration{9, 0, 0}, 0},
		{[]time.Duration{9, 7, 0, 0}, 0},
		{[]time.Duration{9, 7, 0, 8}, 7},
	} {
		if got := JudgeSlowness(c.found); got != c.want {
			t.Errorf("%v: %v, want %v", c.found, got, c.want)
		}
	}
}
