package replica

// A stale read (shard.Command.Stale) takes the newest revision that the node's replicas can serve alone.
//
// Invariant: while the node reaches the oracle and its replicas' leaders, that revision has all writes that are older
// than staleAgeMax. Only a part that lasts, like that of a large delete, holds it back for longer. On a node that lags a
// follower refuses the read, which goes to the next replica. A node without leaders serves what it has.

import (
	"slices"

	"github.com/kiloraft/kiloraft/shard"
)

func (rd *read) readStale() {
	c, closer := &rd.command, &rd.r.store.closer
	span := shard.Span{Start: c.Start, End: c.End}
	if c.Kind == shard.KindGet {
		span = shard.Span{Start: c.Key, End: append(slices.Clip(c.Key), 0)}
	}
	required, known := closer.freshness.required(rd.r.store.cfg.Env.Now())
	behind := !known || closer.lags(span, required)
	switch {
	case behind && known && rd.r.leadership.Load().Leading:
		c.Revision = closer.Newest() // every node may have some replica that lags
	case behind:
		closer.Close(span, closer.Newest(), func() {}) // for the next attempt
		rd.fail(shard.ErrUnavailable)
		return
	case c.Kind == shard.KindGet:
		c.Revision = rd.r.closedUpTo(rd.r.descriptor.Load())
	default:
		c.Revision = closer.scanRevision(span, required.revision)
	}
	rd.readAtRevision()
}

// lags reports whether a replica in a span does not meet a requirement, and can be expected to.
func (c *Closer) lags(span shard.Span, required requirement) bool {
	for r, d := range c.store.replicas.within(span) {
		reached := max(r.closedUpTo(d), shard.Revision(r.excusedUpTo.Load()))
		refuses := d.IsFrozen() || r.restoring.Load() || r.withheld(d) // with an error of its own
		if reached < required.revision && !refuses && (required.rejoining || r.leadership.Load().Node != 0) {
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
