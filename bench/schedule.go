package bench

import (
	"context"
	"sync/atomic"
	"time"
)

// schedule determines the times at which operations start.
//
// In a closed loop a client starts its next operation at once. In an open loop operation k is due
// at a fixed time, and the next client that is free carries it out. If no client is free, the
// operation waits, and this wait is part of its latency, as it is for a user.
type schedule struct {
	start, measureStart, end time.Time
	interval                 float64 // nanoseconds between two operations; 0: closed loop
	claimed                  atomic.Uint64
}

func newSchedule(start time.Time, c *Config) *schedule {
	s := &schedule{start: start, measureStart: start.Add(c.Warmup)}
	s.end = s.measureStart.Add(c.Duration)
	if c.Rate > 0 {
		s.interval = float64(time.Second) / c.Rate
	}
	return s
}

// due returns the time at which operation k is due, from 0.
func (s *schedule) due(k uint64) time.Time {
	return s.start.Add(time.Duration(float64(k) * s.interval))
}

// next waits until the next operation is due, and returns that time. It returns false at the end
// of the run.
func (s *schedule) next(ctx context.Context, w *sleeper) (time.Time, bool) {
	now := time.Now()
	if ctx.Err() != nil || !now.Before(s.end) {
		return now, false
	}
	if s.interval == 0 {
		return now, true
	}
	due := s.due(s.claimed.Add(1) - 1)
	if !due.Before(s.end) {
		return due, false
	}
	return due, w.until(ctx, due)
}

// neverBegun returns the number of operations of the measured phase that were due before at, and
// that no client has started.
func (s *schedule) neverBegun(at time.Time) uint64 {
	if s.interval == 0 {
		return 0
	}
	if at.After(s.end) {
		at = s.end
	}
	if at.Before(s.measureStart) {
		return 0
	}
	first := max(s.claimed.Load(), s.countBefore(s.measureStart))
	if last := s.countBefore(at); last > first {
		return last - first
	}
	return 0
}

// countBefore returns the number of operations that are due before t.
func (s *schedule) countBefore(t time.Time) uint64 {
	n := uint64(float64(t.Sub(s.start)) / s.interval)
	for s.due(n).Before(t) {
		n++
	}
	return n
}

// sleeper sleeps. It reuses one timer.
type sleeper struct{ timer *time.Timer }

// until sleeps until t. It returns false if ctx ends first.
func (w *sleeper) until(ctx context.Context, t time.Time) bool {
	d := time.Until(t)
	if d <= 0 {
		return true
	}
	if w.timer == nil {
		w.timer = time.NewTimer(d)
	} else {
		w.timer.Reset(d)
	}
	select {
	case <-w.timer.C:
		return true
	case <-ctx.Done():
		w.timer.Stop()
		return false
	}
}

// deadlines returns contexts for operations. To create one for each operation would cost a good
// part of the operation itself, so many share one, and their timeouts are up to 10 % longer.
type deadlines struct {
	parent  context.Context
	timeout time.Duration

	current context.Context
	cancel  context.CancelFunc
	until   time.Time // from then on a new operation needs a new context
}

func (d *deadlines) context(now time.Time) context.Context {
	if d.current == nil || !now.Before(d.until) {
		d.stop()
		slack := d.timeout / 10
		d.until = now.Add(slack)
		d.current, d.cancel = context.WithDeadline(d.parent, now.Add(d.timeout+slack))
	}
	return d.current
}

func (d *deadlines) stop() {
	if d.cancel != nil {
		d.cancel()
	}
}
