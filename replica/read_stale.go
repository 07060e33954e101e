package replica

import (
	"slices"

	"github.com/kiloraft/kiloraft/replica/internal/closed"
	"github.com/kiloraft/kiloraft/shard"
)

// A stale read (shard.Command.Stale) takes the newest revision that the node's replicas can serve alone.
//
// Invariant: while the node reaches the oracle and its replicas' leaders, that revision has all writes that are older
// than about 2 s (closed.Requirement). Only a part that lasts, like that of a large delete, holds it back for longer. On a node that lags a
// follower refuses the read, which goes to the next replica. A node without leaders serves what it has.

func (rd *read) readStale() {
	c, local := &rd.command, &rd.r.store.local
	span := shard.Span{Start: c.Start, End: c.End}
	if c.Kind == shard.KindGet {
		span = shard.Span{Start: c.Key, End: append(slices.Clip(c.Key), 0)}
	}
	required, known := rd.r.store.closed.Required()
	behind := !known || local.lags(span, required)
	switch {
	case behind && known && rd.r.leadership.Load().Leading:
		c.Revision = local.Newest() // every node may have some replica that lags
	case behind:
		local.CloseUpTo(span, local.Newest(), func() {}) // for the next attempt
		rd.fail(shard.ErrUnavailable)
		return
	case c.Kind == shard.KindGet:
		c.Revision = rd.r.closed.UpTo(rd.r.descriptor.Load())
	default:
		c.Revision = local.scanRevision(span, required.Revision)
	}
	rd.readAtRevision()
}

// scanRevision returns the revision of a stale scan, which goes on at it in other shards. If the replicas here have no
// recent one in common, it is the newest one, which the leaders serve.
func (lr *LocalReader) scanRevision(span shard.Span, required shard.Revision) shard.Revision {
	l := lr.State(span)
	if l.Closed == 0 {
		return l.Newest
	}
	for r, d := range lr.store.replicas.within(span) {
		if !l.Complete && !r.closed.WasClosed(d) && r.closed.UpTo(d) < required {
			return l.Newest
		}
	}
	return l.Closed
}

// lags reports whether a replica in a span does not meet a requirement, and can be expected to.
func (lr *LocalReader) lags(span shard.Span, required closed.Requirement) bool {
	for r, d := range lr.store.replicas.within(span) {
		refuses := d.IsFrozen() || r.restoring.Load() || r.withheld(d) // with an error of its own
		if !refuses && r.closed.Lags(d, required) {
			return true
		}
	}
	return false
}
