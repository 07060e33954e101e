package maintenance

import (
	"bytes"
	"math"
	"slices"

	"github.com/kiloraft/kiloraft/replica/splitkey"
	"github.com/kiloraft/kiloraft/replica/usage"
)

// A node can be filled with small keys faster than sizeMeasurer reads them, and its shards would grow without a bound.
// But such a shard has many segments in its index of counts, and one of them begins near the middle.
const (
	middleSegmentsMin = 16
	// middleErrorMax bounds both the standard error of the bytes and the distance from their middle, as a fraction.
	middleErrorMax = 0.05
	// cutSegmentShareMax bounds the share of the bytes in the segment that the split divides.
	cutSegmentShareMax = 2.0 / middleSegmentsMin
)

// measureByIndex measures the replica without reading it, unless its index is incomplete or too coarse.
func (t *Tracker) measureByIndex() {
	status := t.replica.Status()
	segments := t.replica.IndexedOutline()
	if len(segments) < middleSegmentsMin || !status.Stable || t.changed(status.Sequence) {
		return
	}
	var sketch splitkey.BySize
	var variance float64
	for _, s := range segments {
		sketch.Add(s.Start, int(s.Bytes+s.Keys)) // see IndexedSize
		variance += float64(s.Deviation) * float64(s.Deviation)
	}
	key, below, _ := sketch.SplitKey()
	total := float64(sketch.Bytes)
	if key == nil || max(math.Sqrt(variance), math.Abs(float64(below)-total/2)) > middleErrorMax*total {
		return
	}
	// The key separates the starts of two segments, so it may lie anywhere in the lower one.
	next := slices.IndexFunc(segments, func(s usage.Piece) bool { return bytes.Compare(s.Start, key) >= 0 })
	if float64(segments[next-1].Bytes) > cutSegmentShareMax*total {
		return
	}
	t.measured.Store(&measuredSize{version: status.Descriptor.Epoch.Version, bytes: sketch.Bytes, bytesBelow: below,
		outgrownAt: grown(sketch.Bytes), splitKey: key})
}
