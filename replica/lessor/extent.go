package lessor

import (
	"bytes"
	"slices"
	"sort"

	"github.com/kiloraft/kiloraft/shard"
)

// extent is where the pages of a pass have found the keys of a lease. Its memory does not grow with their number.
//
// Invariant: each key that was added lies in one of ranges. No key joins a lease that is ending, so the ranges stay complete.
type extent struct {
	closed   shard.Revision    // of the pages
	count    int               // of the keys
	keys     []shard.LeasedKey // the first shard.BatchOpsMax of them
	ranges   []shard.Span      // in order; from the first to the last key in a shard, or in some neighbours
	shardEnd []byte            // of the shard with the last key
}

// extentRangesMax ranges with the longest bounds fit a request.
const extentRangesMax = 500

// add adds keys of a page, which are in order and follow those that were added before.
func (e *extent) add(found *page, keys []shard.LeasedKey) {
	e.closed = max(e.closed, found.closed)
	e.count += len(keys)
	e.keys = append(e.keys, keys[:min(len(keys), shard.BatchOpsMax-len(e.keys))]...)
	for len(keys) > 0 {
		first := keys[0].Key
		if bytes.Compare(first, e.shardEnd) >= 0 {
			e.beginRange(first, found.spans)
		}
		last := sort.Search(len(keys)-1, func(i int) bool { return bytes.Compare(keys[i+1].Key, e.shardEnd) >= 0 })
		e.ranges[len(e.ranges)-1].End = slices.Concat(keys[last].Key, []byte{0})
		keys = keys[last+1:]
	}
}

// beginRange adds the range of another shard. spans are in order, and one of them has the key.
func (e *extent) beginRange(key []byte, spans []shard.Span) {
	if len(e.ranges) == extentRangesMax {
		for i := range extentRangesMax / 2 {
			e.ranges[i] = shard.Span{Start: e.ranges[2*i].Start, End: e.ranges[2*i+1].End}
		}
		e.ranges = e.ranges[:extentRangesMax/2]
	}
	e.ranges = append(e.ranges, shard.Span{Start: bytes.Clone(key)})
	if after := sort.Search(len(spans), func(i int) bool { return bytes.Compare(key, spans[i].Start) < 0 }); after > 0 {
		e.shardEnd = bytes.Clone(spans[after-1].End)
	}
}

// isLarge reports whether there are more than keysMax keys, or more shards than a batch that names its keys may have.
func (e *extent) isLarge(keysMax int) bool {
	if e.count > keysMax {
		return true
	}
	return len(e.ranges) > shard.TransactionShardsMax && !fitsBatch(e.keys, e.closed)
}

// largeCommand returns the batch that deletes the keys without naming them.
func (e *extent) largeCommand(id shard.LeaseID) shard.Command {
	c := shard.Command{Kind: shard.KindBatch, Then: make([]shard.BatchOp, len(e.ranges))}
	for i, r := range e.ranges {
		c.Then[i] = shard.BatchOp{Kind: shard.KindDeleteAll, Key: r.Start, End: r.End, Lease: id, Revision: e.closed}
	}
	return c
}
