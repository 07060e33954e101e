package disk

import "time"

// A compaction rarely blocks, and a write wakes a dozen threads on its way. If no core is free, each of them waits for a
// compaction's time slice to end, and throughput falls to a quarter for seconds. So a compaction offers its core to other
// threads several times per millisecond. If one takes it, the compaction rests. That spreads the work and saves none. The
// price is a deeper L0, and so slower reads, while the writes last.
//
// Invariants:
//   - A compaction rests only while the store takes many writes, its disk has room, and another thread wants its core.
//   - It rests at most restPerWorkMax times as long as it works, plus one rest. That bound falls as L0 grows. It is 0 at
//     UnpacedSublevels, long before Pebble stops writes.
const (
	restPerWorkMax         = 8
	UnpacedSublevels       = 20
	pacedWALBytesPerSecond = 1 << 20

	contendedYield = 50 * time.Microsecond // a yield that takes longer has let another thread run
	compactionRest = 4 * time.Millisecond
	restCreditMax  = 100 * time.Millisecond // what the longest piece of work earns, the end of a table
)

// restPerWork returns how long compactions may rest, as a multiple of the time that they work.
func restPerWork(sublevels int, walBytesPerSecond float64) float64 {
	if walBytesPerSecond < pacedWALBytesPerSecond {
		return 0
	}
	return restPerWorkMax * max(1-float64(sublevels)/UnpacedSublevels, 0)
}

// compactionPacer paces one compaction, on its goroutine.
type compactionPacer struct {
	yield func() // offers the core to other threads

	resumed time.Time     // when the last pause ended
	credit  time.Duration // how long the compaction may rest
}

// pause is called between two pieces of work.
func (p *compactionPacer) pause(restPerWork float64) {
	began := time.Now()
	earned := time.Duration(restPerWork * float64(began.Sub(p.resumed)))
	if p.credit = min(p.credit+earned, restCreditMax); p.credit > 0 && earned > 0 {
		if p.yield(); time.Since(began) > contendedYield {
			time.Sleep(compactionRest)
		}
	}
	p.resumed = time.Now()
	p.credit -= p.resumed.Sub(began)
}
