package kubernetes

import "time"

// schedule says which write is due when. Each slot is written once in an interval, and the writes are evenly spaced.
// The exception is nodeObjects, of which each interval writes the next few.
type schedule struct {
	start, interval time.Duration
	nodes           uint64
	slots           [resourceCount]uint64 // that are written in an interval
	total           uint64                // of all slots
	// stride has no common divisor with total. So it leads to every slot, and mixes resources and shards on its way.
	stride uint64
}

func (c *Config) newSchedule(start time.Duration, nodes int) schedule {
	s := schedule{start: start, interval: c.Interval, nodes: uint64(nodes)}
	for r := range c.written() {
		s.slots[r] = uint64(r.slots(nodes))
		if r == nodeObjects {
			s.slots[r] = (s.nodes + intervalsPerStatus - 1) / intervalsPerStatus
		}
		s.total += s.slots[r]
	}
	const goldenRatio = 0.6180339887
	for s.stride = uint64(goldenRatio * float64(s.total)); gcd(s.stride, s.total) != 1; {
		s.stride++
	}
	return s
}

func gcd(a, b uint64) uint64 {
	for b != 0 {
		a, b = b, a%b
	}
	return a
}

// dueWrite is a write of the schedule.
type dueWrite struct {
	resource resource
	slot     uint32
	at       time.Duration
}

// write returns the i-th write, from 0.
func (s *schedule) write(i uint64) dueWrite {
	rounds, rest := i/s.total, i%s.total
	w := dueWrite{at: s.start + time.Duration(rounds)*s.interval + time.Duration(rest*uint64(s.interval)/s.total)}
	index := rest * s.stride % s.total
	for ; index >= s.slots[w.resource]; w.resource++ {
		index -= s.slots[w.resource]
	}
	if w.resource == nodeObjects {
		index = (rounds*s.slots[nodeObjects] + index) % s.nodes
	}
	w.slot = uint32(index)
	return w
}

// dueBefore returns the number of writes that are due before a time.
func (s *schedule) dueBefore(t time.Duration) uint64 {
	elapsed, interval := uint64(max(t-s.start, 0)), uint64(s.interval)
	return elapsed/interval*s.total + (elapsed%interval*s.total+interval-1)/interval
}
