package replica

import (
	"bytes"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/role"
)

// LocalState is what a node's replicas can serve of a span of user keys without asking anybody.
type LocalState struct {
	// Newest is the newest revision that the node knows. No write that its router has completed is above it.
	Newest shard.Revision
	// Closed is the newest revision at which all of them serve reads. It is 0 if they have none in common, or if one
	// that was never closed would hide writes of the others: the last write of an idle shard may be of any age.
	Closed shard.Revision
	// Complete says that each key of the span has a replica here.
	Complete bool
	// Behind says that writes above Newest may have been acknowledged for long: a replica has entries that it has not
	// applied, knows no leader, or has never been closed. Or the oracle has not answered since the node's start.
	Behind bool
}

// Local returns the state of this node's replicas in a span.
func (c *Closer) Local(span shard.Span) LocalState {
	l := LocalState{Closed: shard.MaxRevision, Behind: !c.OwnWrites().HasStart()}
	applied, unclosed := shard.Revision(0), shard.MaxRevision
	cutoffs, _ := c.store.cfg.Cutoffs()
	oldest, reached := cutoffs.Restored, span.Start
	for r, d := range c.store.replicas.within(span) {
		if bytes.Compare(d.Span.Start, reached) <= 0 {
			reached = shard.MaxKey(reached, d.Span.End)
		}
		l.Closed, oldest = min(l.Closed, r.closedUpTo(d)), max(oldest, shard.Revision(r.gcThreshold.Load()))
		last := shard.Revision(r.lastRevision.Load())
		applied = max(applied, last)
		if !r.wasClosed(d) {
			unclosed = min(unclosed, max(last, shard.InitialRevision))
		}
		if !r.servesReads(d) {
			l.Closed = 0
		}
		l.Behind = l.Behind || r.group.LastAppended() > r.applied.Load() || r.leadership.Load().Node == 0 ||
			r.closureRevision(d.Epoch.Version) == 0
	}
	if l.Closed < oldest || unclosed < applied || l.Closed == shard.MaxRevision {
		l.Closed = 0
	}
	l.Newest, l.Complete = max(c.Newest(), l.Closed), bytes.Compare(reached, span.End) >= 0
	return l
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
	return stable && !d.IsFrozen() && !r.restoring.Load() && !r.withheld(d) && r.mode() != role.Copying
}
