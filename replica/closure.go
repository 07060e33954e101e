package replica

// A shard without writes has an old last revision, so its followers can serve no read at a newer one by themselves. A
// closure lets them. It is what a leader finds out for such a read (read_at_revision.go), with the place in the log:
//
//	all versions up to revision X of the shard's span, in epoch version V, are written by the entries up to index I
//
// That is about committed entries, so it stays true for ever and on every replica, whoever leads later. A replica that
// has applied I keeps the closure in memory, and serves reads up to X without asking anybody (closer.go).
//
// What breaks:
//
//   - A part of a transaction may still write below X. The leader then names the revision of the part's prepare
//     instead. A part that is prepared after I is decided later still, above X. So closed reads look at no parts.
//     For all other keys the closure holds up to X. The replica has those parts itself once it has applied I, so it
//     serves the reads up to X that none of them blocks, as if X were its last revision.
//   - A merge adds keys that nobody has closed. So a closure counts only for its version of the epoch.
//   - A frozen shard does not know what its left neighbour writes, and is not closed.
//   - A restore writes rows at old revisions. It needs a cluster that was never written. So an unwritten shard is
//     closed only by a node that has seen a write in another one.

import (
	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/shard"
)

// closure is never modified. The zero value is a refusal.
type closure struct {
	revision     shard.Revision
	epochVersion uint64
	position     raftgroup.Position
}

// makeClosure calls done once, with a closure if this replica leads. The revision must have been allocated. The closure
// may name a higher one, or because of parts a lower one.
func (r *Replica) makeClosure(revision shard.Revision, done func(closure)) {
	addTo(&r.store.stats.Closures, 1)
	r.confirmIdle(revision, func(closed shard.Revision) {
		if closed == 0 {
			r.makeClosureOnTurn(revision, done)
			return
		}
		done(r.closureUpTo(closed))
	})
}

// confirmIdle finds out what a read at an allocated revision would, but takes no turn of the group. These are the steps
// 1 to 3 of an idle shard in watch.go. done gets a revision, not below the given one, up to which the published state
// has all versions except those of its parts. It gets 0 if this replica is not an idle leader. It is called once, from
// any goroutine.
func (r *Replica) confirmIdle(revision shard.Revision, done func(closed shard.Revision)) {
	l := r.leadership.Load() // first, so that the writes on their way are those of its term
	newest := r.allocator.newestWithoutWait()
	if !l.Leading || revision > newest || !r.writesInOrder() {
		done(0)
		return
	}
	r.group.ConfirmSettled(l.Term, revision, func(upTo shard.Revision) { done(min(newest, upTo)) })
}

func (r *Replica) makeClosureOnTurn(revision shard.Revision, done func(closure)) {
	if !r.store.cfg.RoundTrip.IsLong() { // a higher revision spares the next question, but may need a roll call
		revision = max(revision, r.allocator.newestWithoutWait())
	}
	rd := r.store.newRead(r, 0, func(p shard.Response) {
		if p.Err != nil {
			done(closure{})
			return
		}
		done(r.closureUpTo(revision))
	})
	if rd == nil {
		done(closure{})
		return
	}
	rd.command = shard.Command{Kind: shard.KindWatch, Revision: revision} // needs no view; see answerConfirmations
	r.allocator.awaitWrites(rd)
}

// closureUpTo returns the closure of the published state, which has all versions up to a revision except those of its
// parts.
func (r *Replica) closureUpTo(revision shard.Revision) closure {
	s, _ := r.State()
	if s.Descriptor.IsFrozen() || s.Restoring() {
		return closure{}
	}
	for _, part := range s.Parts {
		revision = min(revision, part.Last)
	}
	if !r.store.written.Load() {
		revision = shard.InitialRevision
	}
	r.assertKnown(revision)
	return closure{revision, s.Descriptor.Epoch.Version, raftgroup.Position{Index: s.Applied, Term: s.AppliedTerm}}
}

// closureRevision returns the revision of the replica's closure for a version of the epoch, or 0.
func (r *Replica) closureRevision(epochVersion uint64) shard.Revision {
	if c := r.closure.Load(); c != nil && c.epochVersion == epochVersion {
		return c.revision
	}
	return 0
}

// knownUpTo returns the newest revision up to which the replica has all versions, except those that its parts may still
// write. The caller loads the parts afterwards; see publishParts.
func (r *Replica) knownUpTo(epochVersion uint64) shard.Revision {
	known := max(shard.Revision(r.lastRevision.Load()), r.closureRevision(epochVersion))
	if c := r.closureButParts.Load(); c != nil && c.epochVersion == epochVersion {
		return max(known, c.revision)
	}
	return known
}

// wasClosed reports whether the replica has a closure that tells more than its log does.
func (r *Replica) wasClosed(d *shard.Descriptor) bool {
	return r.closureRevision(d.Epoch.Version) > shard.InitialRevision
}

// closedUpTo returns the newest revision at which the replica serves any key of a descriptor without asking or waiting.
func (r *Replica) closedUpTo(d *shard.Descriptor) shard.Revision {
	final := shard.Revision(r.lastRevision.Load())
	if parts := r.parts.Load(); parts != nil { // in this order; see publishParts
		for _, p := range *parts {
			final = min(final, p.Last)
		}
	}
	return max(final, r.closureRevision(d.Epoch.Version), shard.InitialRevision)
}

// isClosed reports whether a closure covers the read, in a view that is opened from now on.
func (rd *read) isClosed() bool {
	return rd.command.Revision != 0 && rd.command.Revision <= rd.r.closureRevision(rd.epochVersion)
}
