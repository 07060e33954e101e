package repository

import (
	"bytes"
	"context"
	"maps"
	"slices"
	"sync"

	"github.com/kiloraft/kiloraft/client/leasedkey"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/sharedlease"
)

// Leases returns the leases to grant, in order: those of the last listing, and those that the Reader's keys name.
// One that had ended before the backup could ask for it has the least TTL; UnseenLeases names these.
//
// It reads the spans that have keys with leases, unless Keys has yielded them whole. So it is cheapest after the keys.
func (r *Reader) Leases(ctx context.Context) (Leases, error) {
	for i, base := range r.fold.base.ranges {
		span, ok := base.clip(r.fold.Start, r.fold.End)
		if !ok || !r.fold.leased[i] || r.leases.wasRead(span) {
			continue
		}
		if err := r.scan(ctx, span.Start, span.End, func(entry) error { return nil }); err != nil {
			return nil, err
		}
	}
	return r.leases.mergeWith(r.plan.Leases, r.plan.stateFiles[sectionLeases].revision), nil
}

// UnseenLeases returns those of the last result of Leases whose TTL the backup does not have, in order.
func (r *Reader) UnseenLeases() (ids []shard.LeaseID) {
	r.leases.mu.Lock()
	defer r.leases.mu.Unlock()
	for id, l := range r.leases.leases {
		if l.TTL == 0 {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return ids
}

// HoldsLock reports whether a lease of UnseenLeases has a key that is named like that of a lock or an election.
func (r *Reader) HoldsLock(id shard.LeaseID) bool {
	r.leases.mu.Lock()
	defer r.leases.mu.Unlock()
	return r.leases.locks[id]
}

// A leaseCollector notes the leases of the keys that are read. These existed at one revision, so there are
// about shard.LeasesMax at most. The leases in all events of a day could be many more.
type leaseCollector struct {
	mu     sync.Mutex
	leases map[shard.LeaseID]leaseAt
	locks  map[shard.LeaseID]bool // see HoldsLock
	read   []Span                 // in order; they do not touch
}

// leaseAt is a lease as it was known at a revision or later. An ID may be granted again with another TTL.
type leaseAt struct {
	Lease
	revision shard.Revision
}

func (c *leaseCollector) add(e entry) {
	if e.Lease == 0 {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.note(leaseAt{e.lease, e.Revision})
	if e.lease.TTL == 0 && !sharedlease.IsID(e.Lease) && leasedkey.LockOf(e.Key, e.Lease) != nil {
		if c.locks == nil {
			c.locks = map[shard.LeaseID]bool{}
		}
		c.locks[e.Lease] = true
	}
}

func (c *leaseCollector) note(l leaseAt) {
	if c.leases == nil {
		c.leases = map[shard.LeaseID]leaseAt{}
	}
	if known := c.leases[l.ID]; known.TTL == 0 || l.TTL != 0 && l.revision > known.revision {
		c.leases[l.ID] = l
	}
}

func (c *leaseCollector) mergeWith(listed Leases, revision shard.Revision) Leases {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, l := range listed {
		c.note(leaseAt{l, revision})
	}
	leases := make(Leases, 0, len(c.leases))
	for l := range maps.Values(c.leases) {
		l.TTL = max(l.TTL, shard.LeaseTTLMin)
		leases = append(leases, l.Lease)
	}
	slices.SortFunc(leases, compareLeases)
	return leases
}

func (c *leaseCollector) markRead(span Span) {
	c.mu.Lock()
	defer c.mu.Unlock()
	spans := append(c.read, Span{Start: bytes.Clone(span.Start), End: bytes.Clone(span.End)})
	slices.SortFunc(spans, func(a, b Span) int { return bytes.Compare(a.Start, b.Start) })
	c.read = spans[:1]
	for _, next := range spans[1:] {
		switch last := &c.read[len(c.read)-1]; {
		case !reaches(last.End, next.Start):
			c.read = append(c.read, next)
		case len(next.End) == 0 || !reaches(last.End, next.End):
			last.End = next.End
		}
	}
}

// reaches reports whether the end of a span is at or above a key.
func reaches(end, key []byte) bool { return len(end) == 0 || bytes.Compare(end, key) >= 0 }

func (c *leaseCollector) wasRead(span Span) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.ContainsFunc(c.read, func(read Span) bool {
		common, _ := span.clip(read.Start, read.End)
		return bytes.Equal(common.Start, span.Start) && bytes.Equal(common.End, span.End)
	})
}
