package replica

// A count through the router takes a request, a view and a walk in each shard. If the node's replicas are closed up to
// the revision, one view serves all of them. A replica that is too small for an index also remembers its last count, so
// only those that were written since are walked again.
//
// Invariant: a remembered count is that of every closed revision from the replica's last revision on, while that and
// the seqlock's sequence are unchanged. A closed revision has all its versions, and none is above the last revision.

import (
	"bytes"

	"github.com/kiloraft/kiloraft/shard"
)

// wholeCount is the number of keys in a replica. It is never modified.
type wholeCount struct {
	sequence     uint64
	lastRevision shard.Revision
	keys         uint64
}

// Count counts the keys that have a value at a revision, from the start of a span of user keys on. It asks no other
// node, and reads the disk. It stops at a key whose replica is not here or cannot serve the revision, and after about
// the work of one page. rest is what it has not counted, and may be empty. The caller sends that through the router,
// which also reports any error.
func (c *Closer) Count(span shard.Span, at shard.Revision) (keys uint64, rest shard.Span) {
	s, rest := c.store, span
	closed := c.closedPrefix(span, at)
	if len(closed) == 0 {
		return 0, span
	}
	v := s.openView()
	rd := read{command: shard.Command{Kind: shard.KindScan, CountOnly: true, Revision: at, AnyReplica: true}}
	for _, r := range closed {
		piece := shard.Span{Start: rest.Start, End: shard.MinKey(rest.End, r.d.Span.End)}
		rd.r, rd.sequence, rd.command.Start, rd.command.End = r.Replica, r.sequence, piece.Start, piece.End
		n, resume, err := rd.countClosed(v, piece, r.d)
		// The GC threshold is published before anything below it is removed.
		if err != nil || r.seq.changed(r.sequence) || uint64(at) < r.gcThreshold.Load() {
			break
		}
		rd.noteLocalCount(resume)
		keys, rest.Start = keys+n, piece.End
		if resume != nil {
			rest.Start = resume
		}
		if resume != nil || rd.walked >= pageWalkedKeysMax {
			break
		}
	}
	if err := v.Close(); err != nil {
		s.cfg.Logger.Error("failed to close a view of the store", "error", err)
		return 0, span
	}
	return keys, rest
}

// closedPrefix returns the replicas that serve a revision, from the start of a span to the first key without one.
func (c *Closer) closedPrefix(span shard.Span, at shard.Revision) (closed []stableReplica) {
	if cutoffs, _ := c.store.cfg.Cutoffs(); at == 0 || at < cutoffs.Restored {
		return nil
	}
	reached := span.Start
	for r, d := range c.store.replicas.within(span) {
		sequence, stable := r.seq.begin()
		serves := stable && r.descriptor.Load() == d && r.servesReads(d) && r.writesInOrder() && at <= r.closedUpTo(d)
		if !serves || !d.Span.Contains(reached) || len(closed) == closeShardsMax {
			break
		}
		closed, reached = append(closed, stableReplica{describedReplica{r, d}, sequence}), d.Span.End
	}
	return closed
}

// countClosed is count for a replica that was closed up to the revision before the view was opened.
func (rd *read) countClosed(v view, span shard.Span, d *shard.Descriptor) (keys uint64, resume []byte, err error) {
	r, at := rd.r, rd.command.Revision
	last := shard.Revision(r.lastRevision.Load())
	isWhole := last <= at && bytes.Equal(span.Start, d.Span.Start) && bytes.Equal(span.End, d.Span.End)
	if x := r.counts.whole.Load(); isWhole && x != nil && x.sequence == rd.sequence && x.lastRevision == last {
		return x.keys, nil, nil
	}
	keys, resume, err = rd.count(v, span, at)
	if isWhole && err == nil && resume == nil && uint64(at) >= r.gcThreshold.Load() {
		r.counts.whole.Store(&wholeCount{rd.sequence, last, keys})
	}
	return keys, resume, err
}

// noteLocalCount adds a count to the figures of its replica and node, like a request.
func (rd *read) noteLocalCount(resume []byte) {
	r := rd.r
	r.store.stats.read(&rd.command)
	r.tracker.CountRead(&rd.command, resume)
	if !r.leadership.Load().Leading {
		addTo(&r.store.stats.FollowerReads, 1)
	}
}
