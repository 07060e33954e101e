package bench

import (
	"sync"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
)

// Histogram collects latencies in constant memory. The zero value is empty. It is safe for concurrent use.
type Histogram struct {
	mu struct {
		sync.Mutex
		micros *hdrhistogram.Histogram // nil while it is empty
	}
}

// Record adds a latency.
func (h *Histogram) Record(d time.Duration) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.mu.micros == nil {
		h.mu.micros = newHistogram()
	}
	recordLatency(h.mu.micros, d)
}

// Summary returns the number of latencies and their percentiles.
func (h *Histogram) Summary() (uint64, Latency) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.mu.micros == nil {
		return 0, Latency{}
	}
	return uint64(h.mu.micros.TotalCount()), newLatency(h.mu.micros)
}
