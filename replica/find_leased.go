package replica

import (
	"bytes"
	"errors"
	"maps"
	"slices"
	"sort"
	"sync"
	"time"

	"github.com/kiloraft/kiloraft/internal/env"
	"github.com/kiloraft/kiloraft/shard"
)

// leasedKeysSearch serves a KindFindLeased for all shards that this node leads.
//
// Invariant: the answer names a span only if the keys were read from a view that has all versions up to
// LeaseRequest.Closed that the span will ever have. With LeaseRequest.Ending, that holds only for the versions
// that name one of the leases. Any other version can only detach a key. So the answer may have too many keys but never
// too few, and the lessor's deletes are conditional.
//
// That is what a scan at the revision waits for (read_at_revision.go). An idle leader without parts finds that out
// without a turn of its group (Replica.confirmIdle). Any other gets a read that waits like a scan of its whole span,
// and reads nothing. Then one view serves all shards. A shard that takes too long is left out, so that it does not hold
// back the others.
//
// No shard waits for a sweep or for the end of another lease, or all leases would end late. The keys that a sweep has
// yet to reach count as deleted.
type leasedKeysSearch struct {
	store   *Store
	request *shard.LeaseRequest
	done    func(*shard.LeaseResult, error)

	mu      sync.Mutex
	waiting int // for shards; 0 once the view is to be opened
	closed  []searchedShard
	slow    map[shard.ID]shard.Span // shards that are busy or have yet to answer; nil unless the leases are ending
	timer   env.Timer
}

type searchedShard struct {
	r          *Replica
	sequence   uint64 // of its seqlock, before the descriptor was loaded
	descriptor *shard.Descriptor
	sweeps     []*shard.Part // noted before the view is opened
}

const (
	searchWaitMax      = 500 * time.Millisecond // for shards
	searchSpanBytesMax = 2 << 20                // of the spans in one answer
)

func (s *Store) findLeased(q *shard.Request, request *shard.LeaseRequest, reply func(shard.Response)) {
	id, size := q.ID, len(q.Command)
	if request.Ending {
		s.readBudget.overdraw(size) // a rejection would look like an outage; the lessor has few searches in flight
	} else if !s.readBudget.take(size) {
		s.fail(id, shard.ErrBusy, reply)
		return
	}
	f := &leasedKeysSearch{store: s, request: request, done: func(res *shard.LeaseResult, err error) {
		s.replyLeases(id, res, err, reply)
		s.readBudget.release(size)
	}}
	// One question to the oracle, instead of one from each read. A read finds an error again.
	s.cfg.Revisions.IsAllocated(request.Closed, func(bool, error) { s.cfg.DiskPool.Submit(f.closeShards) })
}

// shards returns the shards that this node leads from the request's start on, as many as fit an answer.
func (f *leasedKeysSearch) shards() (led []searchedShard) {
	for _, r := range f.store.replicas.all() {
		sequence, ok := r.seq.begin()
		if d := r.descriptor.Load(); ok && d != nil && d.ID != shard.MetaID && r.leadership.Load().Leading && bytes.Compare(f.request.Start, d.Span.End) < 0 {
			led = append(led, searchedShard{r: r, sequence: sequence, descriptor: d})
		}
	}
	slices.SortFunc(led, searchedShard.compare)
	size := 0
	for i, x := range led {
		if size += len(x.descriptor.Span.Start) + len(x.descriptor.Span.End); size > searchSpanBytesMax {
			return led[:i]
		}
	}
	return led
}

func (x searchedShard) compare(o searchedShard) int {
	return bytes.Compare(x.descriptor.Span.Start, o.descriptor.Span.Start)
}

func (f *leasedKeysSearch) closeShards() {
	s, shards := f.store, f.shards()
	if len(shards) == 0 {
		f.closed = shards
		f.readKeys()
		return
	}
	f.waiting = len(shards)
	if f.request.Ending {
		f.slow = make(map[shard.ID]shard.Span, len(shards))
		for _, x := range shards {
			f.slow[x.descriptor.ID] = x.descriptor.Span
		}
	}
	f.timer = s.cfg.Env.AfterFunc(searchWaitMax+s.cfg.RoundTrip.Times(2), s.cfg.DiskPool, f.stopWaiting)
	for _, x := range shards {
		x.r.confirmIdle(f.request.Closed, func(closed shard.Revision) {
			if state, _ := x.r.State(); closed != 0 && len(state.Parts) == 0 && x.r.servesReads(x.descriptor) {
				f.shardAnswered(x, nil)
				return
			}
			f.readShard(x)
		})
	}
}

// readShard lets a shard wait for its writes and parts.
func (f *leasedKeysSearch) readShard(x searchedShard) {
	d := x.descriptor
	c := shard.Command{Kind: shard.KindFindLeased, Start: d.Span.Start, End: d.Span.End, Revision: f.request.Closed,
		Leases: f.request}
	f.store.read(x.r, &shard.Request{Target: shard.Target{EpochVersion: d.Epoch.Version}}, &c, nil,
		func(p shard.Response) { f.shardAnswered(x, p.Err) })
}

func (f *leasedKeysSearch) shardAnswered(x searchedShard, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.waiting == 0 {
		return
	}
	if err == nil || errors.Is(err, shard.ErrCompacted) { // nothing is written below the GC threshold any more
		f.closed = append(f.closed, x)
	}
	if !errors.Is(err, shard.ErrBusy) {
		delete(f.slow, x.descriptor.ID)
	}
	if f.waiting--; f.waiting == 0 {
		f.timer.Stop()
		f.store.cfg.DiskPool.Submit(f.readKeys)
	}
}

func (f *leasedKeysSearch) stopWaiting() {
	f.mu.Lock()
	waited := f.waiting > 0
	f.waiting = 0
	f.mu.Unlock()
	if waited {
		f.readKeys()
	}
}

func (f *leasedKeysSearch) readKeys() {
	slices.SortFunc(f.closed, searchedShard.compare)
	for i := range f.closed {
		f.closed[i].sweeps = f.closed[i].r.sweeps()
	}
	v := f.store.cfg.Engine.NewView()
	// The view has the data of the descriptors that have not changed.
	f.closed = slices.DeleteFunc(f.closed, func(x searchedShard) bool { return x.r.seq.changed(x.sequence) })
	byStart := func(a, b shard.Span) int { return bytes.Compare(a.Start, b.Start) }
	res := shard.LeaseResult{SlowSpans: slices.SortedFunc(maps.Values(f.slow), byStart)}
	for _, x := range f.closed {
		res.Spans = append(res.Spans, x.descriptor.Span)
	}
	var err error
	res.Keys, res.Next, err = v.FindLeased(f.request, func(key []byte) ([]*shard.Part, bool) {
		i := sort.Search(len(res.Spans), func(i int) bool { return bytes.Compare(key, res.Spans[i].End) < 0 })
		if i == len(res.Spans) {
			return nil, false
		}
		return f.closed[i].sweeps, res.Spans[i].Contains(key)
	})
	f.done(&res, errors.Join(err, v.Close()))
}

// searchPasses reports whether a search need not wait for a part: it is a sweep, or only deletes keys of other leases.
// A search for ending leases passes every part that names none of them.
func searchPasses(p *shard.Part, q *shard.LeaseRequest) bool {
	matters := func(o shard.BatchOp) bool {
		_, searched := slices.BinarySearch(q.IDs, o.Lease)
		return searched || (!q.Ending && (o.StoresValue() || o.Lease == 0))
	}
	return p.IsSweep() || !(slices.ContainsFunc(p.Prepare.Then, matters) || slices.ContainsFunc(p.Prepare.Else, matters))
}
