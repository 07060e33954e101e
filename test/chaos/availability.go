package main

import (
	"sync"
	"time"
)

// availability measures how long no operation succeeded: in each key range, which has its own
// clients, and in all of them.
type availability struct {
	mu     sync.Mutex
	last   []time.Time // last success by range; the last element is for all ranges
	gaps   [][]gap
	faults []injectedFault
	// onLongGap is called after a long gap in a range.
	onLongGap func(keyRange int, d time.Duration)
}

// gap is a time without a successful operation.
type gap struct{ begin, end time.Time }

// injectedFault is a fault, from its injection to the end of its healing.
type injectedFault struct {
	kind string
	gap
}

// gapMin is the shortest recorded gap.
const gapMin = 50 * time.Millisecond

// gapLong is longer than an election or the start of a node.
const gapLong = 6 * time.Second

// aftermath is how long after its healing a fault can still cause a gap.
const aftermath = 2 * time.Second

func newAvailability(ranges int, now time.Time, long func(int, time.Duration)) *availability {
	a := &availability{onLongGap: long, last: make([]time.Time, ranges+1), gaps: make([][]gap, ranges+1)}
	for i := range a.last {
		a.last[i] = now
	}
	return a
}

// completed records a successful operation in a range.
func (a *availability) completed(keyRange int, now time.Time) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.recordGap(keyRange, now)
	a.recordGap(len(a.last)-1, now)
}

func (a *availability) recordGap(i int, now time.Time) {
	d := now.Sub(a.last[i])
	if d >= gapMin {
		a.gaps[i] = append(a.gaps[i], gap{a.last[i], now})
	}
	if d >= gapLong && i < len(a.last)-1 {
		a.onLongGap(i, d)
	}
	a.last[i] = now
}

// finish ends the measurement.
func (a *availability) finish(now time.Time) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for i := range a.last {
		a.recordGap(i, now)
	}
}

// resume continues the measurement after finish. The time in between is no gap.
func (a *availability) resume(now time.Time) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for i := range a.last {
		a.last[i] = now
	}
}

func (a *availability) recordFault(kind string, begin, end time.Time) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.faults = append(a.faults, injectedFault{kind, gap{begin, end}})
}

// unavailability is the effect of a kind of fault.
type unavailability struct {
	kind  string
	count int
	all   time.Duration // longest gap of all ranges together
	one   time.Duration // longest gap of any range
}

// longest returns the longest gap that a fault may have caused. Only the part after the fault's
// beginning counts.
func longest(gaps []gap, e gap) (max time.Duration) {
	for _, g := range gaps {
		begin := g.begin
		if begin.Before(e.begin) {
			begin = e.begin
		}
		if d := g.end.Sub(begin); d > max && g.begin.Before(e.end.Add(aftermath)) {
			max = d
		}
	}
	return max
}

// byKind returns the effect of each kind of fault, in the order of kinds.
func (a *availability) byKind(kinds []string) []unavailability {
	a.mu.Lock()
	defer a.mu.Unlock()
	var all []unavailability
	for _, kind := range kinds {
		t := unavailability{kind: kind}
		for _, e := range a.faults {
			if e.kind != kind {
				continue
			}
			t.count++
			t.add(a.gaps, e.gap)
		}
		all = append(all, t)
	}
	return all
}

func (t *unavailability) add(gaps [][]gap, e gap) {
	for i := range gaps {
		if i == len(gaps)-1 {
			t.all = max(t.all, longest(gaps[i], e))
		} else {
			t.one = max(t.one, longest(gaps[i], e))
		}
	}
}

// total returns the unavailability over the whole run.
func (a *availability) total() unavailability {
	a.mu.Lock()
	defer a.mu.Unlock()
	t := unavailability{kind: "whole run", count: len(a.faults)}
	for _, gaps := range a.gaps {
		if len(gaps) > 0 {
			t.add(a.gaps, gap{begin: time.Time{}, end: gaps[len(gaps)-1].end})
		}
	}
	return t
}
