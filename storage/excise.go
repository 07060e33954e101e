package storage

import (
	"errors"
	"slices"
	"sync"
	"sync/atomic"
)

// ErrReplaced: an installed snapshot has replaced the content that was to be read, or is
// replacing it. The view or snapshot that returned it is of no further use for this span.
// Open another one, and try again.
var ErrReplaced = errors.New("the content was replaced by an installed snapshot")

// keyBounds is the interval [lower, upper) of the store's keys.
type keyBounds struct{ lower, upper []byte }

func (b keyBounds) overlaps(o keyBounds) bool {
	return comparer.Compare(b.lower, o.upper) < 0 && comparer.Compare(o.lower, b.upper) < 0
}

func overlapsAny(spans []keyBounds, b keyBounds) bool {
	return slices.ContainsFunc(spans, b.overlaps)
}

// exciseTracker finds out which reads may miss content because of an excise.
//
// The simple case is a commit. Views read by sequence number. A view that was opened before
// the commit sees the old content, one that was opened afterwards sees the new.
//
// An excise is different. Pebble takes the files of the span out of its current version of
// the LSM, and that has no sequence number. What a reader sees depends on the version that
// its iterator was opened on:
//
//	iterator opened before the excise      all of the old content
//	iterator opened after the excise       all of the new content
//	iterator opened during the excise      perhaps neither, without an error
//
// So a View, which is one iterator, remembers the spans that were being excised while it
// was opened. Reads of these return ErrReplaced.
//
// A Snapshot is harder. It holds a sequence number and opens its iterators later. Each one
// that it opens after the beginning of an excise may lack the old content, however long the
// excise is over. So the beginning of an excise is noted in all open snapshots, and they
// return ErrReplaced for that span from then on.
//
// Spans are compared, not shards: after a split, an older view of the parent reaches into
// the child's span.
//
// Invariant: a read that may miss content because of an excise returns ErrReplaced.
//
// What follows depends on the reader. Requests and garbage collection read again from a new view
// (seqlock in package replica). A snapshot that was to be sent fails, as if the connection
// had broken. The digest of a consistency check is not compared.
type exciseTracker struct {
	mu            sync.Mutex
	inProgress    []keyBounds // spans whose excise has begun and not ended; never changed in place
	openSnapshots map[*Snapshot]struct{}

	// begun and ended count excises. They are changed under mu.
	begun, ended atomic.Uint64
}

// begin must be called before an excise of b may change the engine. The caller calls end
// when the excise is over and the new content is visible.
func (x *exciseTracker) begin(b keyBounds) (end func()) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.inProgress = append(slices.Clip(x.inProgress), b)
	for s := range x.openSnapshots { //order-free: each gets the same
		s.excised = append(s.excised, b)
	}
	x.begun.Add(1)
	return func() {
		x.mu.Lock()
		defer x.mu.Unlock()
		i := slices.IndexFunc(x.inProgress, func(o keyBounds) bool { return &o.lower[0] == &b.lower[0] })
		x.inProgress = slices.Delete(slices.Clone(x.inProgress), i, i+1)
		x.ended.Add(1)
	}
}

// excisedSince returns the spans that may lack content in an iterator. The caller loads
// ended, opens the iterator, and then calls excisedSince with the loaded value.
//
// known is false if an excise has ended in between. Its span is no longer in the list, so
// the caller opens another iterator.
func (x *exciseTracker) excisedSince(ended uint64) (spans []keyBounds, known bool) {
	if x.begun.Load() == ended {
		return nil, true // all excises had ended before the iterator was opened
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.inProgress, x.ended.Load() == ended
}

// addSnapshot registers a snapshot that is about to be opened.
func (x *exciseTracker) addSnapshot(s *Snapshot) {
	x.mu.Lock()
	defer x.mu.Unlock()
	s.excised = slices.Clone(x.inProgress)
	if x.openSnapshots == nil {
		x.openSnapshots = map[*Snapshot]struct{}{}
	}
	x.openSnapshots[s] = struct{}{}
}

func (x *exciseTracker) removeSnapshot(s *Snapshot) {
	x.mu.Lock()
	defer x.mu.Unlock()
	delete(x.openSnapshots, s)
}

// isExcised reports whether an iterator that s has just opened over b may lack content.
func (x *exciseTracker) isExcised(s *Snapshot, b keyBounds) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	return overlapsAny(s.excised, b)
}
