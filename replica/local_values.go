package replica

import (
	"sync/atomic"

	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/replica/localvalues"
	"github.com/kiloraft/kiloraft/shard"
)

// LocalValues returns what lets this node's watches read their values from its replicas.
func (s *Store) LocalValues() *localvalues.Filler { return s.localValues }

// awaitedValues says what the node's watches want a replica to apply.
type awaitedValues struct {
	index  atomic.Uint64 // the highest so far
	notify atomic.Bool   // a watch waits for the next published state
}

// valueReplicas is a store as localvalues.Replicas.
type valueReplicas struct{ *Store }

// usable returns the replica of a shard if it serves reads and gets entries, or nil.
func (s valueReplicas) usable(id shard.ID) (*Replica, *shard.Descriptor) {
	r, ok := s.replicas.get(id)
	if !ok || s.disks.Spares(id, s.cfg.Node) {
		return nil, nil
	}
	if d := r.descriptor.Load(); d != nil && r.servesReads(d) {
		return r, d
	}
	return nil, nil
}

// KeepsUp also asks for what a stale read would. A replica that is slow may have reached the last awaited entry, too.
func (s valueReplicas) KeepsUp(id shard.ID) bool {
	r, d := s.usable(id)
	if r == nil {
		return false
	}
	l := r.leadership.Load()
	if l.Node == 0 || l.Node == s.cfg.Node || r.applied.Load() < r.awaitedValues.index.Load() {
		return false
	}
	required, known := s.closed.Required()
	return known && !s.local.lags(d.Span, required)
}

func (s valueReplicas) Await(p localvalues.Position, revision shard.Revision) localvalues.Progress {
	r, d := s.usable(p.Shard)
	if r == nil {
		return localvalues.Unusable
	}
	if r.applied.Load() >= p.Index || r.closed.UpTo(d) >= revision {
		return localvalues.Reached
	}
	r.awaitedValues.notify.Store(true)
	if r.applied.Load() >= p.Index { // it was published meanwhile
		return localvalues.Reached
	}
	for highest := r.awaitedValues.index.Load(); highest < p.Index; highest = r.awaitedValues.index.Load() {
		if r.awaitedValues.index.CompareAndSwap(highest, p.Index) {
			r.group.ApplyUpTo(raftgroup.Position{Index: p.Index, Term: p.Term})
		}
	}
	return localvalues.Behind
}

// notifyWatches is called after another state is published, and when the replica stops serving reads.
func (r *Replica) notifyWatches() {
	if r.awaitedValues.notify.CompareAndSwap(true, false) {
		r.store.localValues.Applied()
	}
}

// Omits implements localvalues.Leader.
func (x *feedSource) Omits(first shard.Revision) localvalues.Position {
	r := x.r
	r.omittedHistory.Add(r.store.slow.now(), first)
	r.publishedMu.Lock()
	defer r.publishedMu.Unlock()
	return localvalues.Position{Shard: r.shardID, Index: r.published.Applied, Term: r.published.AppliedTerm}
}

var _ localvalues.Leader = (*feedSource)(nil)
