package lessor

import (
	"bytes"
	"cmp"
	"iter"
	"slices"
	"sort"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/sharedlease"
)

// sharedKeys collects the keys of a lease that puts share for their TTL (client.WithTTL). These keys need not be
// deleted at one revision, so each shard gets batches of its own, which block nothing. Only the keys that one batch has
// written stay together. They have the same revision, and may be on any pages of the search.
//
// If the keys do not fit in memory, those with the lowest revisions are kept, and another pass finds the rest.
//
// Invariant: keys has all added keys of a revision, or none.
type sharedKeys struct {
	keys    []shard.LeasedKey
	bytes   int
	omitted shard.Revision // keys with this revision or a higher one are left out; 0: none are
}

const (
	sharedBytesMax = 16 << 20
	leasedKeyBytes = 40 // of a shard.LeasedKey, without the key
	// sharedPassesMax bounds the passes, each of which reads all keys that are left. A larger lease is swept.
	sharedPassesMax = 32
	// sharedBatchKeys is the most keys in a batch, unless more were written together.
	sharedBatchKeys = 1000
)

// isShared reports whether puts share the lease for their TTL. The record of a restored lease has no operation.
func (r *record) isShared() bool {
	return sharedlease.IsID(r.id) && (sharedlease.IsOperation(r.op) || r.op == shard.OpID{})
}

func (s *sharedKeys) add(keys []shard.LeasedKey) {
	for _, k := range keys {
		if s.omitted == 0 || k.Revision < s.omitted {
			k.Key = bytes.Clone(k.Key) // or it would keep its whole page in memory
			s.keys = append(s.keys, k)
			s.bytes += leasedKeyBytes + len(k.Key)
		}
	}
	if s.bytes <= sharedBytesMax {
		return
	}
	slices.SortFunc(s.keys, compareRevisions)
	for i, k := range slices.Backward(s.keys) {
		if s.bytes <= sharedBytesMax*3/4 && k.Revision != s.omitted {
			break
		}
		s.omitted = k.Revision
		s.bytes -= leasedKeyBytes + len(k.Key)
		s.keys = slices.Delete(s.keys, i, i+1)
	}
}

func compareRevisions(a, b shard.LeasedKey) int {
	if a.Revision != b.Revision {
		return cmp.Compare(a.Revision, b.Revision)
	}
	return bytes.Compare(a.Key, b.Key)
}

// writes yields the keys of each revision, in order.
func (s *sharedKeys) writes() iter.Seq[[]shard.LeasedKey] {
	return func(yield func([]shard.LeasedKey) bool) {
		slices.SortFunc(s.keys, compareRevisions)
		for first, end := 0, 1; end <= len(s.keys); end++ {
			if end < len(s.keys) && s.keys[end].Revision == s.keys[first].Revision {
				continue
			}
			if !yield(s.keys[first:end]) {
				return
			}
			first = end
		}
	}
}

// deletions divides the keys into batches. It returns nil if the lease has to be swept instead. Spans that are out of
// date do no harm: a batch may lie in any shards.
func (s *sharedKeys) deletions(all *extent, spans []shard.Span) (batches []deletion) {
	if all.count > sharedPassesMax*len(s.keys) {
		return nil
	}
	shardOf := func(k shard.LeasedKey) int {
		return sort.Search(len(spans), func(i int) bool { return bytes.Compare(k.Key, spans[i].Start) < 0 })
	}
	several := len(spans) + 1
	open := make([][]shard.LeasedKey, several+1) // by shardOf; the last has the writes to several shards
	flush := func(at int) {
		if keys := open[at]; len(keys) > 0 {
			slices.SortFunc(keys, shard.LeasedKey.Compare)
			shards := min(len(keys), 1+shardOf(keys[len(keys)-1])-shardOf(keys[0]))
			batches = append(batches, namedDeletion(keys, shards, all.closed))
			open[at] = nil
		}
	}
	for keys := range s.writes() {
		if len(keys) > sharedBatchKeys && !fitsBatch(keys, all.closed) {
			return nil
		}
		at := shardOf(keys[0])
		if at != shardOf(keys[len(keys)-1]) {
			at = several
		}
		if len(open[at])+len(keys) > sharedBatchKeys {
			flush(at)
		}
		open[at] = append(open[at], keys...)
	}
	for at := range open {
		flush(at)
	}
	return batches
}

// fitsBatch reports whether one batch can name the keys, at any cluster version. It leaves room for what a transaction
// adds to the request.
func fitsBatch(keys []shard.LeasedKey, closed shard.Revision) bool {
	c := deleteCommand(keys, closed)
	return c.Check() == nil && c.ClusterVersion() == clusterversion.Oldest &&
		len(shard.AppendCommand(nil, &c)) <= shard.DecisionBytesMax
}
