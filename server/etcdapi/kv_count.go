package etcdapi

import (
	"bytes"
	"context"
	"hash/maphash"

	lru "github.com/hashicorp/golang-lru/v2"

	"github.com/kiloraft/kiloraft/client"
)

// countCache remembers how many keys a paginated list has left.
//
// Every page reports the number of keys up to the end of the range. A count asks every shard of its range, so a list
// whose pages all counted would cost pages times shards. So the first page counts, and later ones subtract. Clients spread their pages
// over the nodes: a node counts the keys that others have served since its own last page.
//
// An entry never becomes wrong, because the state at a revision does not change.
type countCache = *lru.Cache[listID, listRest]

type listID struct {
	at  client.Revision
	end string
}

type listRest struct {
	start []byte
	keys  int64
}

const countCacheLists = 512

func newCountCache() countCache {
	c, _ := lru.New[listID, listRest](countCacheLists) // fails only for a size below 1
	return c
}

// A count is large, and so is paced, if its span lies in many shards or had many keys at its last count. The shards walk up to a
// few thousand keys at the bounds of a span. Small counts are part of most ranges with a limit, and must not wait for each other.
const (
	largeCountShards = 16
	largeCountKeys   = 1000
	largeSpansMax    = 512
)

// largeSpans remembers the spans whose last count was large, by a hash.
type largeSpans struct {
	seed   maphash.Seed
	hashes *lru.Cache[uint64, struct{}]
}

func newLargeSpans() largeSpans {
	hashes, _ := lru.New[uint64, struct{}](largeSpansMax) // fails only for a size below 1
	return largeSpans{maphash.MakeSeed(), hashes}
}

func (l largeSpans) hash(start, end []byte) uint64 {
	return maphash.Comparable(l.seed, [2]uint64{maphash.Bytes(l.seed, start), maphash.Bytes(l.seed, end)})
}

func (l largeSpans) contains(start, end []byte) bool { return l.hashes.Contains(l.hash(start, end)) }

// record notes the result of a count.
func (l largeSpans) record(start, end []byte, keys int64) {
	if keys >= largeCountKeys {
		l.hashes.Add(l.hash(start, end), struct{}{})
	} else {
		l.hashes.Remove(l.hash(start, end))
	}
}

// count returns how many keys of a span have a value.
func (v *kvView) count(ctx context.Context, keys keySpan) (int64, error) {
	if keys.kind == noKeys {
		return 0, nil
	}
	done, err := reserveScanSlot(ctx)
	if err != nil {
		return 0, err
	}
	defer done()
	start, end := keys.bounds()
	if spans := v.s.cfg.SpansShards; v.s.largeSpans.contains(start, end) || spans != nil && spans(start, end, largeCountShards) {
		paced, err := v.s.largeCounts.Reserve(ctx)
		if err != nil {
			return 0, err
		}
		defer paced()
	}
	count, err := v.s.client.Count(ctx, start, end, v.at)
	if err == nil {
		v.s.largeSpans.record(start, end, count)
	}
	return count, err
}

// countRest is count for what follows a page of a list. The page begins at start and has a number of rows.
func (v *kvView) countRest(ctx context.Context, start []byte, rows int64, rest keySpan) (keys int64, err error) {
	id := listID{v.at, string(rest.end)}
	if earlier, ok := v.s.counts.Get(id); ok && bytes.Compare(earlier.start, start) <= 0 {
		var between int64
		between, err = v.count(ctx, spanBetween(earlier.start, start))
		keys = earlier.keys - between - rows
	} else {
		keys, err = v.count(ctx, rest)
	}
	if err == nil && keys > 0 {
		v.s.counts.Add(id, listRest{rest.start, keys})
	}
	return keys, err
}
