package process

import (
	"context"
	"runtime"
	"runtime/metrics"
)

// heapUse is what a collection has left, in bytes.
type heapUse struct {
	live    int64 // with stacks and the runtime's own structures
	scanned int64 // the part with pointers, which the collector has to read
	marked  int64 // the objects alone, which GOGC multiplies

	held      int64 // objects, garbage and free pages that the operating system has not got back
	allocated int64 // since the process began
	objects   int64 // the number of those allocations
}

const (
	// garbageBytesMin is the least garbage between two collections.
	garbageBytesMin = 48 << 20
	// headroomPercent is how far below its memory limit the runtime aims (memoryLimitHeapGoalHeadroomPercent in mgcpacer.go).
	// In a heap of 1.6 GiB that is all of garbageBytesMin.
	headroomPercent = 3
)

// calmLimit returns the least memory limit under which the collector costs no more than with GOGC=100 and a heap without byte slices.
// Those are most of a node's heap, and cost the collector next to nothing.
func (u heapUse) calmLimit() int64 {
	return (u.live + max(u.scanned, garbageBytesMin)) * 100 / (100 - headroomPercent)
}

func readHeapUse() heapUse {
	marked := sumMetrics("/gc/heap/live:bytes")
	return heapUse{
		live: marked + sumMetrics("/memory/classes/heap/stacks:bytes", "/memory/classes/heap/unused:bytes",
			"/memory/classes/metadata/other:bytes", "/memory/classes/metadata/mspan/inuse:bytes"),
		scanned:   sumMetrics("/gc/scan/total:bytes"),
		marked:    marked,
		held:      sumMetrics("/memory/classes/heap/objects:bytes", "/memory/classes/heap/free:bytes"),
		allocated: sumMetrics("/gc/heap/allocs:bytes"),
		objects:   sumMetrics("/gc/heap/allocs:objects"),
	}
}

func sumMetrics(names ...string) (sum int64) {
	samples := make([]metrics.Sample, len(names))
	for i, name := range names {
		samples[i].Name = name
	}
	metrics.Read(samples)
	for _, s := range samples {
		sum += int64(s.Value.Uint64())
	}
	return sum
}

// afterCollections calls report after each collection until ctx ends, one call at a time. It wakes no idle process.
func afterCollections(ctx context.Context, report func(heapUse)) {
	garbage := new(*int) // with a pointer, so that it shares its allocation with nothing
	runtime.AddCleanup(garbage, func(struct{}) {
		if ctx.Err() == nil {
			report(readHeapUse())
			afterCollections(ctx, report)
		}
	}, struct{}{})
}
