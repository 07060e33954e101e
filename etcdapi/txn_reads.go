package etcdapi

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/kiloraft/kiloraft/client"
)

type readKind byte

const (
	keyRead readKind = iota
	firstPageRead
	countOnlyRead
	unpacedCountRead
)

// kvRead identifies a read of the cluster.
type kvRead struct {
	at                client.Revision
	start, end        string
	limit             int64
	kind              readKind
	reverse, keysOnly bool
	counted, nearby   bool
	tentative         bool // of a get
}

// readOf returns a read of a span that is not empty. A get serves all reads of a single key.
func (v *kvView) readOf(kind readKind, o kvScan) kvRead {
	if o.keys.kind == oneKey {
		return kvRead{at: v.at, start: string(o.keys.start), keysOnly: v.keysOnly, nearby: v.nearby, tentative: v.tentative}
	}
	return kvRead{v.at, string(o.keys.start), string(o.keys.end), o.limit, kind, o.reverse, o.keysOnly, o.counted,
		v.nearby, false}
}

func (r kvRead) keys() keySpan {
	if r.kind != keyRead && r.end == "" {
		return spanBetween([]byte(r.start), nil)
	}
	return spanOf([]byte(r.start), []byte(r.end))
}

type readResult struct {
	rows  []client.KeyValue
	more  bool
	count int64
	err   error
}

// execute reserves no memory, so it may run on any goroutine.
func (r kvRead) execute(ctx context.Context, s *kvService) *readResult {
	v, res := kvView{s: s, at: r.at, nearby: r.nearby, keysOnly: r.keysOnly, tentative: r.tentative}, &readResult{}
	switch r.kind {
	case countOnlyRead:
		res.count, res.err = v.countOnly(ctx, r.keys())
	case unpacedCountRead:
		res.count, res.err = v.countUnpaced(ctx, r.keys())
	default:
		o := kvScan{keys: r.keys(), limit: r.limit, reverse: r.reverse, keysOnly: r.keysOnly}
		res.rows, res.more, res.err = v.readPage(ctx, o, firstPageBytes)
		res.count = int64(len(res.rows))
		if r.counted && res.more && res.err == nil {
			res.count, res.err = v.countUnpaced(ctx, o.keys)
		}
	}
	return res
}

// groupReads sorts reads, and divides them into groups of up to getsAtOnce. A goroutine for each get would double its
// cost. Only the gets of one shard form a group, so that no result waits for another shard.
func (s *kvService) groupReads(reads []kvRead) (groups [][]kvRead) {
	slices.SortFunc(reads, func(a, b kvRead) int {
		return cmp.Or(cmp.Compare(a.kind, b.kind), cmp.Compare(a.at, b.at), strings.Compare(a.start, b.start))
	})
	if len(reads) <= 1 || s.areGetsOfOneShard(reads[0], reads[len(reads)-1]) {
		return slices.Collect(slices.Chunk(reads, getsAtOnce))
	}
	if len(reads) <= getsAtOnce {
		return slices.Collect(slices.Chunk(reads, 1))
	}
	return append(s.groupReads(reads[:len(reads)/2]), s.groupReads(reads[len(reads)/2:])...)
}

func (s *kvService) areGetsOfOneShard(first, last kvRead) bool {
	return first.kind == keyRead && last.kind == keyRead && first.at == last.at &&
		!s.spansShards(spanBetween([]byte(first.start), keyAfter([]byte(last.start))), 1)
}

// executeGroup returns a result for each read of a group.
func (s *kvService) executeGroup(ctx context.Context, group []kvRead) []*readResult {
	if len(group) == 1 {
		return []*readResult{group[0].execute(ctx, s)}
	}
	keys, results := make([][]byte, len(group)), make([]*readResult, len(group))
	for i, r := range group {
		keys[i] = []byte(r.start)
	}
	first := group[0] // keysOnly and tentative are the same in all gets of a prefetch, and nearby changes no result
	v := kvView{s: s, at: first.at, nearby: first.nearby, keysOnly: first.keysOnly, tentative: first.tentative}
	rows, err := s.client.MultiGet(ctx, keys, v.getOptions()...)
	for i := range results {
		results[i] = &readResult{err: err}
		if err == nil && rows[i].Revision != 0 {
			results[i].rows, results[i].count = rows[i:i+1], 1
		}
	}
	return results
}
