package replica

import (
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// A node that has answered that it is ready for a merge must keep the right shard's frozen data, because its left replica may apply
// the commit at any later time. So the frozen replica is pinned while the left one is open with the same merge. A pinned replica gets
// no snapshot, and is not erased (raftgroup/merge.go).
//
// A pin is no state of its own. It follows from the two published descriptors, so a restart restores it, and nothing has to release
// it. A replica that is not frozen yet needs none: the node has not been ready, and a snapshot may be its only way to the freeze.
//
// Two things could begin just before the pin, and end after the answer:
//
//   - A snapshot of the right shard. It is reserved under the lock that readyToMerge takes, and the node is not ready while it is.
//   - The erasure of the right replica. That replica stops before it looks for a pin, and readyToMerge looks at it after the left one.
//     So either the replica finds the pin, or readyToMerge finds it stopped.

// Pinned is the raft host's Config.Pinned.
func (s *Store) Pinned(id shard.ID) bool {
	right := s.publishedDescriptor(id)
	if right == nil || !right.IsFrozen() {
		return false
	}
	left := s.publishedDescriptor(right.Merge.ID.Left)
	return left != nil && left.Merge.Is(shard.MergeOpen, right.Merge.ID)
}

// publishedDescriptor returns the descriptor of a shard's replica, or nil if the node has no initialized one.
func (s *Store) publishedDescriptor(id shard.ID) *shard.Descriptor {
	if r, ok := s.replicas.get(id); ok {
		return r.descriptor.Load()
	}
	return nil
}

// absorbedBy returns the shard whose pinned replica the installation of a snapshot absorbs, or 0.
func (s *Store) absorbedBy(snapshot *shard.Descriptor) shard.ID {
	left := s.publishedDescriptor(snapshot.ID)
	if left == nil || !storage.ProvesCommit(snapshot, left) {
		return 0
	}
	if right := s.publishedDescriptor(left.Merge.Right); right == nil || !right.Merge.Is(shard.MergeFrozen, left.Merge.ID) {
		return 0
	}
	return left.Merge.Right
}

// readyToMerge reports whether the node has both replicas of a merge, the left one open and the right one frozen, and returns the
// state of the right one. That replica is pinned from then on. The caller syncs the WAL before it tells anybody.
func (s *Store) readyToMerge(id shard.MergeID, rightID shard.ID) (right storage.ReplicaState, ready bool) {
	g := &s.reservations
	g.mu.Lock()
	defer g.mu.Unlock()
	if left, runs := s.runningState(id.Left); !runs || !left.Descriptor.Merge.Is(shard.MergeOpen, id) {
		return right, false
	}
	if _, reserved := g.snapshots[rightID]; reserved {
		return right, false
	}
	right, runs := s.runningState(rightID)
	return right, runs && right.Descriptor.IsFrozen() && right.Descriptor.Merge.ID == id
}

// runningState returns the published state of a shard's replica, if that is a member and has not stopped. A state is published
// before its descriptor, which pins look at, so the two must agree.
func (s *Store) runningState(id shard.ID) (state storage.ReplicaState, ok bool) {
	r, found := s.replicas.get(id)
	if !found {
		return state, false
	}
	d := r.descriptor.Load()
	if state, ok = r.State(); !ok || d == nil || d.Epoch != state.Descriptor.Epoch {
		return state, false
	}
	_, member := d.Replica(r.replicaID)
	return state, member && !r.seq.stopped.Load()
}
