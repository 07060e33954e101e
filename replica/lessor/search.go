package lessor

import (
	"bytes"
	"cmp"
	"slices"
	"time"

	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
)

// page is what a search has found of the keys of some leases.
//
// Invariant: keys has each key before next that lies in one of spans and got one of the leases at a revision up to
// closed, unless it was written again since. That does not hold for a lease of which it has
// shard.LeaseRequest.KeysPerLease keys or more.
type page struct {
	closed shard.Revision
	spans  []shard.Span      // of the shards that have answered, in order; they may overlap
	keys   []shard.LeasedKey // in order
	next   shard.LeasedKey   // where the next page begins; its Lease is 0 after the last

	ofCandidates bool // only the shards of some keys were asked, so it says nothing of the others' health
}

// firstGap returns the first key that no shard has answered for, or the end of the keyspace.
func (p *page) firstGap() []byte {
	gap := shard.UserSpan().Start
	for _, s := range p.spans {
		if bytes.Compare(s.Start, gap) > 0 {
			break
		}
		if s.Contains(gap) {
			gap = s.End
		}
	}
	return gap
}

func (p *page) complete() bool { return bytes.Equal(p.firstGap(), shard.UserSpan().End) }

// add adds the answer of a node. The page ends where the shortest answer does, or where it is full.
func (p *page) add(res *shard.LeaseResult) {
	p.spans = merge(p.spans, res.Spans, compareSpans)
	p.keys = merge(p.keys, res.Keys, shard.LeasedKey.Compare)
	if res.Next.Lease != 0 && p.includes(res.Next) {
		p.next = res.Next
	}
	size := 0
	for i, k := range p.keys {
		if size += len(k.Key); p.includes(k) && (i == shard.PageRowsMax || size > shard.PageBytesMax) {
			p.next = k
		}
		if !p.includes(k) {
			p.keys = p.keys[:i]
			break
		}
	}
}

func compareSpans(a, b shard.Span) int {
	return cmp.Or(bytes.Compare(a.Start, b.Start), bytes.Compare(a.End, b.End))
}

// merge adds to sorted those elements of more that it lacks, and may reorder more. It compares only for the elements of
// more. Sorting everything again for each answer would cost the lessor nodes times shards comparisons in each search.
func merge[T any](sorted, more []T, compare func(a, b T) int) []T {
	slices.SortFunc(more, compare)
	more = slices.CompactFunc(more, func(a, b T) bool { return compare(a, b) == 0 })
	// From the back, so that each element moves once: sorted[:rest] is not merged yet, and merged[first:] is.
	rest := len(sorted)
	merged := append(sorted, more...)
	first := len(merged)
	for _, x := range slices.Backward(more) {
		at, found := slices.BinarySearchFunc(merged[:rest], x, compare)
		first -= rest - at
		copy(merged[first:], merged[at:rest])
		if rest = at; !found {
			first--
			merged[first] = x
		}
	}
	return slices.Delete(merged, rest, first)
}

// includes reports whether a position is before the end of the page.
func (p *page) includes(k shard.LeasedKey) bool { return p.next.Lease == 0 || k.Compare(p.next) < 0 }

// search asks each node once, for all shards that it leads. A question to each of 10,000 shards would be the largest
// load of an idle cluster. The search ends as soon as the answers cover the keyspace, so a silent node without leaders
// delays nothing.
type search struct {
	page
	t       *term
	request shard.LeaseRequest
	done    func(*page) // nil once it was called
	waiting int         // for nodes
	repeats int
	began   time.Duration
	slow    []shard.Span // that the nodes have reported since the last ask
}

const (
	searchTimeout = 2 * time.Second // for the answer of a node
	// A shard may be between two leaders, or in a split. So a gap is asked for again, a few times.
	searchRepeatsMax = 2
	searchPause      = 20 * time.Millisecond
	slowPause        = 100 * time.Millisecond // before slow shards are asked again
)

// atNewest passes a request to find or search, closed up to the newest revision of a moment in this term, after the
// call. In a later term an ID may have been granted anew.
func (t *term) atNewest(find func(shard.LeaseRequest, func(*page)), request shard.LeaseRequest, done func(*page)) {
	t.meta.Execute(t.number, &shard.Command{Kind: shard.KindAllocate}, func(res shard.Result, err error) {
		t.submit(func() {
			if err != nil {
				done(&page{})
				return
			}
			request.Closed = res.Revision
			find(request, done)
		})
	})
}

// search finds a page of the keys of leases, whose IDs are in order. The page is closed up to request.Closed.
func (t *term) search(request shard.LeaseRequest, done func(*page)) {
	s := &search{page: page{closed: request.Closed}, t: t, request: request, done: done, began: t.cfg.Env.Now()}
	s.ask()
}

func (s *search) ask() {
	nodes := s.t.cfg.Nodes()
	s.request.Start, s.waiting = s.firstGap(), len(nodes)
	s.slow = nil
	for _, node := range nodes {
		s.t.cfg.KV.DoWith(shard.Command{Kind: shard.KindFindLeased, Leases: &s.request}, router.Options{Node: node, Timeout: searchTimeout}, func(res shard.Result, err error) {
			s.t.submit(func() { s.answered(decodeResult(res, err)) })
		})
	}
}

func (s *search) answered(res shard.LeaseResult, err error) {
	if s.waiting--; s.done == nil {
		return
	}
	if err == nil {
		s.add(&res)
		s.slow = append(s.slow, res.SlowSpans...)
	}
	if !s.complete() {
		if s.waiting > 0 {
			return
		}
		onlySlow := s.lacksOnlySlowShards()
		if onlySlow {
			s.t.extendGapWait()
		}
		if bytes.Equal(s.firstGap(), s.request.Start) {
			s.repeats++
		}
		if s.repeats < searchRepeatsMax {
			s.t.after(searchPause, s.ask)
			return
		}
		// A new search would have a newer revision, which an overloaded shard would again fail to reach in time.
		if onlySlow && s.t.cfg.Env.Now() < min(s.began, s.t.gapSince)+slowWaitMax {
			s.t.after(slowPause, s.ask)
			return
		}
	}
	done := s.done
	s.done = nil
	done(&s.page)
}

// lacksOnlySlowShards reports whether every shard that is missing from the page has a leader that responds.
func (s *search) lacksOnlySlowShards() bool {
	led := page{spans: slices.Concat(s.spans, s.slow)}
	slices.SortFunc(led.spans, compareSpans)
	return led.complete()
}

func decodeResult(res shard.Result, err error) (shard.LeaseResult, error) {
	if err != nil {
		return shard.LeaseResult{}, err
	}
	return shard.DecodeLeaseResult(res.Value)
}
