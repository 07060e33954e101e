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
	samples := []metrics.Sample{{Name: "/gc/scan/total:bytes"}, {Name: "/gc/heap/live:bytes"}, {Name: "/memory/classes/heap/stacks:bytes"},
		{Name: "/memory/classes/heap/unused:bytes"}, {Name: "/memory/classes/metadata/other:bytes"}, {Name: "/memory/classes/metadata/mspan/inuse:bytes"}}
	metrics.Read(samples)
	use := heapUse{scanned: int64(samples[0].Value.Uint64())}
	for _, s := range samples[1:] {
		use.live += int64(s.Value.Uint64())
	}
	return use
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
