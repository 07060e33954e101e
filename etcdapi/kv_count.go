package etcdapi

import (
	"bytes"
	"context"
	"hash/maphash"

	lru "github.com/hashicorp/golang-lru/v2"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/rpc/admission"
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

// A count is paced if its span lies in many shards. So is a request for nothing but a count, if its span had many keys the last
// time: the shards walk a few thousand keys at the bounds of such a span. What a limit cuts off is counted without that wait, because
// queues and pages ask for it all the time.
const (
	largeCountShards = 16
	largeCountKeys   = 4096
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

func (l largeSpans) hash(keys keySpan) uint64 {
	return maphash.Comparable(l.seed, [2]uint64{maphash.Bytes(l.seed, keys.start), maphash.Bytes(l.seed, keys.end)})
}

// countOnly is count for a request that asks for nothing else. A span whose count has failed is not large any more, so the retries
// for a shard without a majority do not fill the pacer.
func (v *kvView) countOnly(ctx context.Context, keys keySpan) (int64, error) {
	if res, ok := v.readExpected(ctx, countOnlyRead, kvScan{keys: keys}); ok {
		return res.count, res.err
	}
	spans := v.s.largeSpans
	hash := spans.hash(keys)
	count, err := v.count(ctx, keys, spans.hashes.Contains(hash))
	if count >= largeCountKeys {
		spans.hashes.Add(hash, struct{}{})
	} else {
		spans.hashes.Remove(hash)
	}
	return count, err
}

// isLargeCount reports whether countOnly would wait for the pacer.
func (s *kvService) isLargeCount(keys keySpan) bool {
	return s.largeSpans.hashes.Contains(s.largeSpans.hash(keys)) || s.spansShards(keys, largeCountShards)
}

// count returns how many keys of a span have a value. The node's replicas count what they can without a request.
func (v *kvView) count(ctx context.Context, keys keySpan, large bool) (int64, error) {
	if keys.kind == noKeys {
		return 0, nil
	}
	if kv, ok := v.loaded[string(keys.start)]; ok && keys.kind == oneKey {
		return int64(min(kv.Revision, 1)), nil
	}
	pacer := admission.NoPacer
	if large || v.s.spansShards(keys, largeCountShards) {
		pacer = admission.LargeCounts
	}
	done, err := v.s.reserveRead(ctx, pacer)
	if err != nil {
		return 0, err
	}
	defer done()
	local, rest := v.s.cfg.LocalReader.Count(keys.full(), v.at)
	if bytes.Compare(rest.Start, rest.End) >= 0 {
		return int64(local), nil
	}
	start, end := spanOfFull(rest.Start, rest.End).bounds()
	others, err := v.s.client.Count(ctx, start, end, v.at)
	return int64(local) + others, err
}

// spansShards reports whether a span, which is not empty, is known to lie in more than n shards.
func (s *kvService) spansShards(keys keySpan, n int) bool {
	start, end := keys.bounds()
	return s.cfg.SpansShards(start, end, n)
}

// countRest is count for what follows a page of a list. The page begins at start and has a number of rows.
func (v *kvView) countRest(ctx context.Context, start []byte, rows int64, rest keySpan) (keys int64, err error) {
	id := listID{v.at, string(rest.end)}
	if earlier, ok := v.s.counts.Get(id); ok && bytes.Compare(earlier.start, start) <= 0 {
		var between int64
		between, err = v.count(ctx, spanBetween(earlier.start, start), false)
		keys = earlier.keys - between - rows
	} else {
		keys, err = v.count(ctx, rest, false)
	}
	if err == nil && keys > 0 {
		v.s.counts.Add(id, listRest{rest.start, keys})
	}
	return keys, err
}

// mayCountBesidePage reports whether a scan is nearly sure to need a count by other nodes, because it has more shards
// than rows. A transaction plans its reads by itself.
func (v *kvView) mayCountBesidePage(o kvScan) bool {
	return v.ahead == nil && v.at != 0 && o.keys.kind == manyKeys && o.limit > 0 && o.limit <= modestLimit &&
		!v.s.local(o.keys).Complete && v.s.spansShards(o.keys, int(o.limit))
}

// countBesidePage counts all keys of a scan while its first page is read ahead. The caller calls endPrefetch.
func (v *kvView) countBesidePage(ctx context.Context, o kvScan) (int64, error) {
	v.expect(firstPageRead, o)
	v.ahead.window = startWindow(ctx, v.s, v.ahead.expected, windowBytesMax)
	keys, err := v.count(ctx, o.keys, false)
	if err == nil && !o.reverse {
		v.s.counts.Add(listID{v.at, string(o.keys.end)}, listRest{bytes.Clone(o.keys.start), keys})
	}
	return keys, err
}

// countBehindLimit counts all keys of a range whose first page has not reached its end.
func (v *kvView) countBehindLimit(ctx context.Context, o kvScan) (int64, error) {
	if res, ok := v.readExpected(ctx, firstPageRead, o); ok && o.counted && res.more {
		return res.count, res.err
	}
	return v.count(ctx, o.keys, false)
}

// countAdded returns what the overlay adds to the number of keys in a span: its puts, less the keys that it replaces or
// deletes. It counts each written span once for all ranges of the transaction.
func (v *kvView) countAdded(ctx context.Context, keys keySpan) (added int64, err error) {
	o := &v.overlay
	if o.counted == nil {
		o.counted = make(map[kvRead]int64)
	}
	for _, span := range o.written.within(keys) {
		id := v.readOf(countOnlyRead, kvScan{keys: span})
		if _, ok := o.counted[id]; !ok {
			if o.counted[id], err = v.countOnly(ctx, span); err != nil {
				return 0, err // answer discards the overlay
			}
		}
		added -= o.counted[id]
	}
	for range o.putsIn(keys) {
		added++
	}
	return added, nil
}
