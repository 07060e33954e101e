package replica

import (
	"bytes"

	"github.com/kiloraft/kiloraft/shard"
)

// LocalState is what a node's replicas can serve of a span of user keys without asking anybody.
type LocalState struct {
	// Newest is the newest revision that the node knows. No write that its router has completed is above it.
	Newest shard.Revision
	// Closed is the newest revision at which all of them serve reads. It is 0 if they have none in common.
	Closed shard.Revision
	// Complete says that each key of the span has a replica here.
	Complete bool
	// Behind says that writes above Newest may have been acknowledged for long: a replica has entries that it has not
	// applied, knows no leader, or has never been closed.
	Behind bool
}

// Local returns the state of this node's replicas in a span.
func (c *Closer) Local(span shard.Span) LocalState {
	l := LocalState{Closed: shard.MaxRevision}
	cutoffs, _ := c.store.cfg.Cutoffs()
	oldest, reached := cutoffs.Restored, span.Start
	for r, d := range c.store.replicas.within(span) {
		if bytes.Compare(d.Span.Start, reached) <= 0 {
			reached = shard.MaxKey(reached, d.Span.End)
		}
		l.Closed, oldest = min(l.Closed, r.closedUpTo(d)), max(oldest, shard.Revision(r.gcThreshold.Load()))
		if !r.servesReads(d) {
			l.Closed = 0
		}
		l.Behind = l.Behind || r.group.LastAppended() > r.applied.Load() || r.leadership.Load().Node == 0 ||
			r.closureRevision(d.Epoch.Version) == 0
	}
	if l.Closed < oldest || l.Closed == shard.MaxRevision {
		l.Closed = 0
	}
	l.Newest, l.Complete = max(c.newest(), l.Closed), bytes.Compare(reached, span.End) >= 0
	return l
}

// HasSeveral reports whether the node has more than one replica in a span.
func (c *Closer) HasSeveral(span shard.Span) bool {
	n := 0
	for range c.store.replicas.within(span) {
		if n++; n > 1 {
			return true
		}
	}
	return false
}

// Serving implements router.Config.LocalReplica.
func (c *Closer) Serving(key []byte, reverse bool, revision shard.Revision) (shard.ReplicaID, *shard.Descriptor) {
	r := c.store.replicas.covering(&shard.Command{Kind: shard.KindScan, Start: key, End: key, Reverse: reverse})
	if r == nil {
		return 0, nil
	}
	if d := r.descriptor.Load(); r.servesReads(d) && revision <= r.closedUpTo(d) {
		return r.replicaID, d
	}
	return 0, nil
}

// servesReads reports whether a read would neither be refused nor wait for a snapshot.
func (r *Replica) servesReads(d *shard.Descriptor) bool {
	_, stable := r.seq.begin()
	return stable && !d.IsFrozen() && !r.restoring.Load()
}

// staleRevision chooses the revision of a stale read (shard.Command.Stale). A scan goes on at it in other shards, so it
// is one that all their replicas here can serve. If there is none, or a replica was never closed, an idle shard would
// take the scan far back in time. Then it is the newest one, which the leaders serve.
func (r *Replica) staleRevision(c *shard.Command) shard.Revision {
	if c.Kind == shard.KindGet {
		return r.closedUpTo(r.descriptor.Load())
	}
	span := shard.Span{Start: c.Start, End: c.End}
	l := r.store.closer.Local(span)
	for other, d := range r.store.replicas.within(span) {
		if other.closureRevision(d.Epoch.Version) == 0 {
			return l.Newest
		}
	}
	if l.Closed == 0 {
		return l.Newest
	}
	return l.Closed
}
