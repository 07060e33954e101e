package bench

import (
	"math"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
)

// Figures describe some of the operations of a run.
type Figures struct {
	Ops       uint64  `json:"ops"` // without an error
	Errors    uint64  `json:"errors"`
	OpsPerSec float64 `json:"ops_per_sec"`
	Latency   Latency `json:"latency_ms"`
}

// Second has the operations that have ended in one second of the measured phase. The last one may be shorter.
type Second struct {
	Second int `json:"second"` // from 1
	Figures
}

const (
	// maxSeriesSeconds bounds a series. That of a longer run has its first day.
	maxSeriesSeconds = 24 * 60 * 60
	// openSeconds is the number of seconds that still take latencies. Recorders are flushed every second.
	openSeconds = 4
)

// series has the figures of each second. Only the last openSeconds have a histogram.
type series struct {
	seconds []Second
	open    [openSeconds]*hdrhistogram.Histogram // of second i at i modulo openSeconds
}

func (s *series) add(e *entry) {
	i := int(e.ended / time.Second)
	if i >= maxSeriesSeconds {
		return
	}
	s.extend(i + 1)
	if e.err != nil {
		s.seconds[i].Errors++
		return
	}
	s.seconds[i].Ops++
	if i >= len(s.seconds)-openSeconds {
		recordLatency(s.open[i%openSeconds], e.latency)
	}
}

// extend adds empty seconds until there are n.
func (s *series) extend(n int) {
	for i := len(s.seconds); i < n; i++ {
		if i < openSeconds {
			s.open[i] = newHistogram()
		} else {
			s.summarize(i - openSeconds)
		}
		s.seconds = append(s.seconds, Second{Second: i + 1})
	}
}

// summarize sets the latency of an open second, and empties its histogram.
func (s *series) summarize(i int) {
	if h := s.open[i%openSeconds]; h.TotalCount() > 0 {
		s.seconds[i].Latency = newLatency(h)
		h.Reset()
	}
}

// finish returns the series of a run that has measured for so long.
func (s *series) finish(seconds float64) []Second {
	s.extend(min(int(math.Ceil(seconds)), maxSeriesSeconds))
	for i := range s.seconds {
		if i >= len(s.seconds)-openSeconds {
			s.summarize(i)
		}
		s.seconds[i].OpsPerSec = float64(s.seconds[i].Ops) / min(max(seconds-float64(i), 1e-9), 1)
	}
	return s.seconds
}
