package retry

import (
	"sync/atomic"
	"time"
)

const (
	// roundTripZones is the shortest round trip between zones. One within a zone is shorter than a sync.
	roundTripZones = 500 * time.Microsecond
	// roundTripLong is the shortest round trip between sites. Those between the zones of a region are shorter.
	roundTripLong = 5 * time.Millisecond
	// roundTripMax bounds what timeouts follow. A node that is farther counts as slow.
	roundTripMax = 500 * time.Millisecond
)

// RoundTrip is the measured round-trip time from a node to the farthest other one. It is safe for concurrent use. A nil
// RoundTrip is always 0.
type RoundTrip struct{ nanos atomic.Int64 }

// Set notes a measurement.
func (r *RoundTrip) Set(d time.Duration) { r.nanos.Store(int64(min(d, roundTripMax))) }

// Times returns the time of n round trips. A timeout is a constant for the work, plus this for the messages.
func (r *RoundTrip) Times(n int) time.Duration {
	if r == nil {
		return 0
	}
	return time.Duration(n) * time.Duration(r.nanos.Load())
}

// CrossesZones reports whether a round trip is worth more than the CPU time of some additional messages.
func (r *RoundTrip) CrossesZones() bool { return r.Times(1) >= roundTripZones }

// IsLong reports whether a commit may wait for the network much longer than for CPUs and disks.
func (r *RoundTrip) IsLong() bool { return r.Times(1) >= roundTripLong }
