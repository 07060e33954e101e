package replica

import (
	"fmt"
	"sync"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// spanReservations are spans that no replica's descriptor covers yet. The span of a snapshot is
// reserved from before raft may accept the snapshot until it is installed.
//
// Invariant: no reserved span overlaps another one, or the span of another shard's replica. The
// installation of a snapshot clears its span first, and would remove the other replica's data. The one
// exception is a replica that the installation absorbs (merge.go).
type spanReservations struct {
	mu        sync.Mutex
	snapshots map[shard.ID]shard.Span // of snapshots that are being received
	// children are the spans of shards that a split has created here, until their replicas
	// have taken over the states that the split has written.
	children map[shard.ID]shard.Span
}

// ReserveSpan is the raft host's Config.ReserveSpan. The error wraps ErrBusy, because the
// replica that has the span now may be about to give it up.
func (s *Store) ReserveSpan(state *storage.ReplicaState) (release func(), err error) {
	id, span := state.Descriptor.ID, state.Descriptor.Span
	g := &s.reservations
	g.mu.Lock()
	defer g.mu.Unlock()
	if s.Pinned(id) {
		return nil, fmt.Errorf("the replica of shard %d is frozen for a merge that may be committed: %w", id, shard.ErrBusy)
	}
	for other, taken := range g.snapshots { //order-free: any conflict refuses
		if other == id || taken.Overlaps(span) {
			return nil, fmt.Errorf("the snapshot's span is reserved for one of shard %d: %w", other, shard.ErrBusy)
		}
	}
	for other, taken := range g.children { //order-free: any conflict refuses
		if other != id && taken.Overlaps(span) {
			return nil, fmt.Errorf("the snapshot's span is that of shard %d, which a split has just created: %w", other, shard.ErrBusy)
		}
	}
	if other, ok := s.replicas.overlapping(span, id, s.absorbedBy(&state.Descriptor)); ok {
		return nil, fmt.Errorf("the snapshot's span overlaps that of the replica of shard %d: %w", other, shard.ErrBusy)
	}
	if g.snapshots == nil {
		g.snapshots = make(map[shard.ID]shard.Span)
	}
	g.snapshots[id] = span
	return func() {
		g.mu.Lock()
		delete(g.snapshots, id)
		g.mu.Unlock()
	}, nil
}

// reserveChildSpan reserves the span of a shard that a split has created, if its replica
// here is not initialized yet. The caller's replica, of the parent, still covers the span in
// its published descriptor.
func (s *Store) reserveChildSpan(child *storage.ReplicaState) {
	g, d := &s.reservations, &child.Descriptor
	g.mu.Lock()
	defer g.mu.Unlock()
	r, here := s.replicas.get(d.ID)
	if !here || r.descriptor.Load() != nil {
		return
	}
	if m, ok := d.ReplicaOn(s.cfg.Node); !ok || m.ID != r.replicaID {
		return // a later replica, which gets a snapshot instead
	}
	if g.children == nil {
		g.children = make(map[shard.ID]shard.Span)
	}
	g.children[d.ID] = d.Span
}

// releaseChildSpan is called once the child's own descriptor covers the span, or its replica
// is gone.
func (s *Store) releaseChildSpan(id shard.ID) {
	s.reservations.mu.Lock()
	delete(s.reservations.children, id)
	s.reservations.mu.Unlock()
}
