package etcdapi

import (
	"bytes"
	"cmp"
	"context"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/rpc"
)

// readRange returns the response to r without its header. Its memory stays reserved.
func (v *kvView) readRange(ctx context.Context, r *pb.RangeRequest) (response *pb.RangeResponse, err error) {
	if needsSorting(r) || v.overlay.touches(spanOf(r.Key, r.RangeEnd)) {
		return v.readSorted(ctx, r)
	}
	response = &pb.RangeResponse{}
	response.Count, response.More, err = v.readInKeyOrder(ctx, r, func(rows []client.KeyValue, _ bool) error {
		return v.s.addRows(ctx, response, rows)
	})
	return response, err
}

// expectRange announces the reads of readRange, except for those of countAdded. overlaid says whether the overlay will
// touch the range.
func (v *kvView) expectRange(r *pb.RangeRequest, overlaid bool) {
	switch keys := spanOf(r.Key, r.RangeEnd); {
	case needsSorting(r):
		v.expect(firstPageRead, scanToSort(r))
	case r.CountOnly:
		v.expect(countOnlyRead, kvScan{keys: keys})
	case overlaid:
		v.expect(firstPageRead, v.scanWithOverlay(r))
	default:
		v.expect(firstPageRead, scanInKeyOrder(r))
		if r.Limit > 0 && keys.kind == manyKeys && !v.s.spansShards(keys, largeCountShards) {
			v.expect(unpacedCountRead, kvScan{keys: keys})
		}
	}
}

func scanInKeyOrder(r *pb.RangeRequest) kvScan {
	reverse := r.SortOrder == pb.RangeRequest_DESCEND
	return kvScan{keys: spanOf(r.Key, r.RangeEnd), limit: r.Limit, reverse: reverse, keysOnly: r.KeysOnly}
}

// scanWithOverlay reads a few rows beyond the limit. They replace deleted ones, and spare a short range its count.
func (v *kvView) scanWithOverlay(r *pb.RangeRequest) kvScan {
	const extraRows = 8
	if needsSorting(r) {
		return scanToSort(r)
	}
	o := scanInKeyOrder(r)
	if o.limit > 0 && o.keys.kind == manyKeys {
		o.limit, o.counted = max(o.limit, o.limit+extraRows), !v.s.spansShards(o.keys, largeCountShards)
	}
	return o
}

func scanToSort(r *pb.RangeRequest) kvScan {
	return kvScan{keys: spanOf(r.Key, r.RangeEnd), keysOnly: !readsValues(r)}
}

func readsValues(r *pb.RangeRequest) bool {
	return !r.CountOnly && (!r.KeysOnly || r.SortTarget == pb.RangeRequest_VALUE)
}

// addRows appends rows to a response, and reserves their memory.
func (s *kvService) addRows(ctx context.Context, response *pb.RangeResponse, rows []client.KeyValue) error {
	if kvs := toKeyValues(rows); response.Kvs == nil {
		response.Kvs = kvs
	} else {
		response.Kvs = append(response.Kvs, kvs...)
	}
	return rpc.Reserve(ctx, rowBytes(rows...))
}

// readInKeyOrder reads up to the limit, and lets the shards count the rest. It fails if the rows do not fit the memory.
// It never returns fewer, because many clients take that for the end of the range, and do not look at "more".
func (v *kvView) readInKeyOrder(ctx context.Context, r *pb.RangeRequest, visit pageVisitor) (count int64, more bool, err error) {
	o := scanInKeyOrder(r)
	if r.CountOnly {
		count, err = v.countOnly(ctx, o.keys)
		return count, false, err
	}
	var all int64
	countsFirst := r.Revision <= 0 && v.mayCountBesidePage(o)
	if countsFirst {
		defer v.endPrefetch(ctx)
		if all, err = v.countBesidePage(ctx, o); err != nil {
			return 0, false, err
		}
	}
	rest, err := v.scan(ctx, o, func(rows []client.KeyValue, last bool) error {
		count += int64(len(rows))
		return visit(rows, last)
	})
	if err != nil || rest.kind == noKeys {
		return count, false, err
	}
	if countsFirst {
		return all, all > count, nil
	}
	if all, ok := v.readExpected(ctx, unpacedCountRead, kvScan{keys: o.keys}); ok {
		return all.count, all.count > count, all.err
	}
	var left int64
	if o.reverse {
		left, err = v.count(ctx, rest, false)
	} else {
		left, err = v.countRest(ctx, o.keys.start, count, rest)
	}
	return count + left, left > 0, err
}

// readSorted selects from a range with the overlay. Unless it needs sorting, it reads only up to the limit.
func (v *kvView) readSorted(ctx context.Context, r *pb.RangeRequest) (_ *pb.RangeResponse, err error) {
	selected := selection{s: v.s, request: r}
	keys := spanOf(r.Key, r.RangeEnd)
	rest := keys
	if !r.CountOnly {
		if rest, err = v.selectRows(ctx, &selected); err != nil {
			return nil, err
		}
	}
	response := selected.response(ctx)
	if !mayCount(r) {
		return response, nil
	}
	var before int64
	if r.CountOnly {
		before, err = v.countOnly(ctx, keys)
	} else if rest.kind != noKeys {
		before, err = v.countBehindLimit(ctx, v.scanWithOverlay(r))
	}
	if err != nil {
		return nil, err
	}
	added, err := v.countAdded(ctx, keys) // even if all was read: its reads are not announced for a later range again
	if rest.kind != noKeys {
		response.Count = before + added
		response.More = !r.CountOnly && response.Count > int64(len(response.Kvs))
	}
	return response, err
}

// selectRows passes the rows of a range with the overlay to a selection, and returns the keys that the limit has cut
// off. It reads on while deleted keys take the places of rows, and jumps over deleted ranges.
func (v *kvView) selectRows(ctx context.Context, selected *selection) (rest keySpan, err error) {
	o := v.scanWithOverlay(selected.request)
	keys, limit := o.keys, min(o.limit, selected.request.Limit)
	replaced := make(map[string]client.KeyMeta) // only of the puts: a deleted range may have any size
	var kept, deleted int64
	endsDeleted := false // the last page
	hasEnough := func() bool { return limit > 0 && kept >= limit }
	o.isFull = func() bool { return endsDeleted || hasEnough() }
	for o.keys.kind != noKeys && !hasEnough() {
		rest, err = v.scan(ctx, o, func(rows []client.KeyValue, _ bool) error {
			for _, kv := range rows {
				if endsDeleted = v.overlay.deleted.overlaps(spanOf(kv.Key, nil)); endsDeleted {
					deleted++
					continue
				}
				kept++
				if _, put := v.overlay.puts.Get(kv.Key); put {
					replaced[string(kv.Key)] = kv.KeyMeta
				} else if err := selected.add(ctx, kv); err != nil {
					return err
				}
			}
			return nil
		})
		if err != nil {
			return rest, err
		}
		o.keys = v.overlay.deleted.trim(rest)
		if limit > 0 {
			o.limit = limit - kept + deleted // it doubles in a run of deleted keys
		}
	}
	for kv := range v.overlay.putsIn(keys) {
		if o.keys.contains(kv.Key) {
			continue
		}
		kv.KeyMeta = replaced[string(kv.Key)].AfterPut(kv.Revision, kv.Lease)
		if err := selected.add(ctx, kv); err != nil {
			return rest, err
		}
	}
	return o.keys, nil
}

// selection filters, sorts and limits rows that come in any order. It holds at most twice the limit, and little
// more than the limit if the rows are large.
type selection struct {
	s       *kvService
	request *pb.RangeRequest
	rows    []client.KeyValue
	count   int64
	more    bool
}

func (s *selection) add(ctx context.Context, kv client.KeyValue) error {
	r := s.request
	s.count++
	if !passes(kv.Revision, r.MinModRevision, r.MaxModRevision) ||
		!passes(kv.CreateRevision, r.MinCreateRevision, r.MaxCreateRevision) {
		return nil
	}
	if err := rpc.Reserve(ctx, rowBytes(kv)); err != nil {
		return err
	}
	kv.Key, kv.Value = bytes.Clone(kv.Key), bytes.Clone(kv.Value) // or the row would keep its whole page in memory
	s.rows = append(s.rows, kv)
	surplus := int64(len(s.rows)) - r.Limit
	if r.Limit > 0 && (surplus >= r.Limit || (surplus > r.Limit/32 && rpc.AnswerBytes(ctx) > s.s.answerBytesMax/2)) {
		s.sortAndCut(ctx)
	}
	return nil
}

func (s *selection) sortAndCut(ctx context.Context) {
	slices.SortFunc(s.rows, s.compare)
	if limit := s.request.Limit; limit > 0 && int64(len(s.rows)) > limit {
		rpc.Release(ctx, rowBytes(s.rows[limit:]...))
		s.rows, s.more = slices.Delete(s.rows, int(limit), len(s.rows)), true
	}
}

// compare orders rows as requested. Equal ones are in ascending order of key.
func (s *selection) compare(a, b client.KeyValue) (order int) {
	byKey := bytes.Compare(a.Key, b.Key)
	switch s.request.SortTarget {
	case pb.RangeRequest_KEY:
		order = byKey
	case pb.RangeRequest_VERSION:
		order = cmp.Compare(a.Version, b.Version)
	case pb.RangeRequest_CREATE:
		order = cmp.Compare(a.CreateRevision, b.CreateRevision)
	case pb.RangeRequest_MOD:
		order = cmp.Compare(a.Revision, b.Revision)
	case pb.RangeRequest_VALUE:
		order = bytes.Compare(a.Value, b.Value)
	}
	if s.request.SortOrder == pb.RangeRequest_DESCEND {
		order = -order
	}
	return cmp.Or(order, byKey)
}

func (s *selection) response(ctx context.Context) *pb.RangeResponse {
	s.sortAndCut(ctx)
	if s.request.KeysOnly {
		for i := range s.rows {
			s.rows[i].Value = nil
		}
	}
	return &pb.RangeResponse{Kvs: toKeyValues(s.rows), Count: s.count, More: s.more}
}

// needsSorting reports whether r has to read its whole range to select the rows.
func needsSorting(r *pb.RangeRequest) bool {
	return !r.CountOnly && (r.SortTarget != pb.RangeRequest_KEY || hasFilters(r))
}

// mayCount reports whether the shards may have to count keys of r that it does not read.
func mayCount(r *pb.RangeRequest) bool { return r.CountOnly || (r.Limit > 0 && !needsSorting(r)) }

func hasFilters(r *pb.RangeRequest) bool {
	return r.MinModRevision != 0 || r.MaxModRevision != 0 || r.MinCreateRevision != 0 || r.MaxCreateRevision != 0
}

// passes reports whether a revision lies within the bounds of a filter. 0 is no bound.
func passes(r client.Revision, lowest, highest int64) bool {
	return int64(r) >= lowest && (highest == 0 || int64(r) <= highest)
}
