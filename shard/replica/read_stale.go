package replica

// A stale read (shard.Command.Stale) takes the newest revision that the node's replicas can serve alone.
//
// Invariant: while the node reaches the oracle and its replicas' leaders, that revision has all writes that are older
// than staleAgeMax. Only a part that lasts, like that of a large delete, holds it back for longer. A node that lags
// refuses the read, and the router takes it to the next replica. A node without leaders serves what it has.

import (
	"slices"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/shard"
)

func (rd *read) readStale() {
	c, closer := &rd.command, &rd.r.store.closer
	span := shard.Span{Start: c.Start, End: c.End}
	if c.Kind == shard.KindGet {
		span = shard.Span{Start: c.Key, End: append(slices.Clip(c.Key), 0)}
	}
	required, known := closer.freshness.required(rd.r.store.cfg.Env.Now())
	if !known || closer.lags(span, required) {
		closer.Close(span, closer.newest(), func() {}) // for the next attempt
		rd.fail(shard.ErrUnavailable)
		return
	}
	if c.Kind == shard.KindGet {
		c.Revision = rd.r.closedUpTo(rd.r.descriptor.Load())
	} else {
		c.Revision = closer.scanRevision(span, required.revision)
	}
	rd.readAtRevision()
}

// lags reports whether a replica in a span has not reached a sample, and can be expected to.
func (c *Closer) lags(span shard.Span, required newestSample) bool {
	if !c.store.gate.IsActive(clusterversion.V8) {
		return false // without closures an idle shard never reaches it
	}
	// The replicas of a node that has just found the cluster may not have heard of their leaders yet.
	justConnected := c.store.cfg.Env.Now()-required.askedAt < staleAgeMax/2
	for r, d := range c.store.replicas.within(span) {
		reached := max(r.closedUpTo(d), shard.Revision(r.excusedUpTo.Load()))
		if reached < required.revision && r.servesReads(d) && (justConnected || r.leadership.Load().Node != 0) {
			return true
		}
	}
	return false
}

// scanRevision returns the revision of a stale scan, which goes on at it in other shards. If the replicas here have no
// recent one in common, it is the newest one, which the leaders serve.
func (c *Closer) scanRevision(span shard.Span, required shard.Revision) shard.Revision {
	l := c.Local(span)
	if l.Closed == 0 {
		return l.Newest
	}
	for r, d := range c.store.replicas.within(span) {
		if !l.Complete && !r.wasClosed(d) && r.closedUpTo(d) < required {
			return l.Newest
		}
	}
	return l.Closed
}
