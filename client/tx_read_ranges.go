package client

import (
	"iter"
	"slices"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/ordered"
)

// readRanges records the spans whose stored keys a transaction's scans have read. A span that the transaction had
// deleted before a scan is not among them, because no other write can change what that scan saw there.
type readRanges struct {
	read ordered.Spans
	// covered is the union of read and the deleted spans. A scan adds only its gaps to read. So the 1,000th scan from
	// the head of a queue does not pass the 999 spans that were deleted there.
	covered ordered.Spans
	open    []*scannedRange
}

// scannedRange is what a scan that has not ended has read.
type scannedRange struct {
	seen    shard.Span    // by the caller
	covered ordered.Spans // when the scan began
}

// begin records a scan until end is called.
func (r *readRanges) begin(scan *scannedRange) {
	scan.covered = r.covered.Clone()
	r.open = append(r.open, scan)
}

func (r *readRanges) end(scan *scannedRange) {
	r.open = slices.DeleteFunc(r.open, func(other *scannedRange) bool { return other == scan })
	if isEmpty(scan.seen) {
		return
	}
	for _, gap := range scan.covered.Gaps(scan.seen) {
		r.read.Add(gap)
	}
	r.covered.Add(scan.seen)
}

// finish ends the open scans, and returns the fewest spans that were read, in order.
func (r *readRanges) finish() iter.Seq[shard.Span] {
	for len(r.open) > 0 {
		r.end(r.open[0])
	}
	return r.read.All()
}
