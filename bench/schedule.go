package bench

import (
	"context"
	"math"
	"sync/atomic"
	"time"
)

// schedule determines the times at which operations start.
//
// In a closed loop a client starts its next operation at once. In an open loop operation k is due
// at a fixed time, and the next client that is free carries it out. If no client is free, the
// operation waits, and this wait is part of its latency, as it is for a user. One operation is due at
// measureStart, so that even the lowest rate has a result.
type schedule struct {
	start, measureStart, end time.Time
	rate                     float64 // operations per second; 0: closed loop
	limit                    uint64  // Config.Ops
	warmups, total           uint64  // of an open loop: the operations that are due before measureStart, and all
	claimed                  atomic.Uint64
}

func newSchedule(start time.Time, c *Config) *schedule {
	s := &schedule{start: start, measureStart: start.Add(c.Warmup), rate: c.Rate, limit: c.Ops}
	s.end = s.measureStart.Add(c.Duration)
	s.warmups = uint64(c.Warmup.Seconds() * c.Rate)
	if s.total = s.dueBefore(s.end); s.limit > 0 {
		s.total = min(s.total, s.warmups+s.limit)
	}
	return s
}

// measures reports whether t is in the measured phase.
func (s *schedule) measures(t time.Time) bool { return !t.Before(s.measureStart) && t.Before(s.end) }

// next returns the time at which a client's next operation is due, or false if there is none.
func (s *schedule) next(now time.Time) (time.Time, bool) {
	switch {
	case !now.Before(s.end):
		return now, false
	case s.rate == 0:
		return now, s.limit == 0 || now.Before(s.measureStart) || s.claimed.Add(1) <= s.limit
	}
	k := s.claimed.Add(1) - 1
	if k >= s.total {
		return now, false
	}
	return s.measureStart.Add(time.Duration((float64(k) - float64(s.warmups)) * float64(time.Second) / s.rate)), true
}

// awaitEnd returns the end of the measured phase, once that has come. All clients have finished. At a low rate they do
// so early, and the time after the last operation counts, too.
func (s *schedule) awaitEnd(ctx context.Context) time.Time {
	left := s.end.Sub(s.measureStart).Seconds()
	switch {
	case s.limit > 0 && s.rate == 0: // the last answer ends it
	case s.limit > 0 && float64(s.limit)/s.rate < left:
		Sleep(ctx, time.Until(s.measureStart.Add(time.Duration(float64(s.limit)/s.rate*float64(time.Second)))))
	default:
		Sleep(ctx, time.Until(s.end))
	}
	return s.nowOrEnd()
}

// nowOrEnd returns the earlier of the two.
func (s *schedule) nowOrEnd() time.Time {
	if now := time.Now(); now.Before(s.end) {
		return now
	}
	return s.end
}

// neverBegun returns the number of operations that were due before t, and that no client has started.
func (s *schedule) neverBegun(t time.Time) uint64 {
	if s.rate == 0 {
		return 0
	}
	due := min(s.dueBefore(t), s.total)
	return due - min(due, s.claimed.Load())
}

// dueBefore returns the number of operations that are due before t, which is after measureStart.
func (s *schedule) dueBefore(t time.Time) uint64 {
	const roundingError = 1e-6
	return s.warmups + uint64(max(math.Ceil(t.Sub(s.measureStart).Seconds()*s.rate-roundingError), 1))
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
