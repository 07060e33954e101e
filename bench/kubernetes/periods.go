package kubernetes

import (
	"sync/atomic"
	"time"

	"github.com/kiloraft/kiloraft/bench"
)

// periodsMax bounds the periods of a step. A longer step has longer periods.
const periodsMax = 1440

// Period has the writes that were answered, and the events that arrived, in one stretch of the measured time.
type Period struct {
	EndSeconds     float64 `json:"end_seconds"` // since the warmup
	Ops            uint64  `json:"ops"`
	WriteP99Millis float64 `json:"write_p99_ms"`
	LagP99Millis   float64 `json:"watch_lag_p99_ms"`
}

// periods shows a store that becomes slower, which the p99 of a whole run hides.
type periods struct {
	open   atomic.Pointer[openPeriod]
	closed []Period // only the goroutine that runs the step uses it
}

type openPeriod struct{ writes, lag bench.Histogram }

// closeDue closes the periods that have ended after some measured time.
func (p *periods) closeDue(c *Config, measured time.Duration) {
	length := max(c.Period, c.Duration/periodsMax)
	for end := time.Duration(len(p.closed)+1) * length; end <= min(measured, c.Duration); end += length {
		last := p.open.Swap(&openPeriod{})
		ops, writes := last.writes.Summary()
		_, lag := last.lag.Summary()
		p.closed = append(p.closed, Period{end.Seconds(), ops, writes.P99, lag.P99})
	}
}
