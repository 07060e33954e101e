package replica

// The reads of a transaction name one revision, which is too new for a follower. If each of them went to the leader,
// each would cost a round trip. So a read that asks for the nearest replica (shard.Command.Stale) waits there for a
// closure instead. That takes one round trip, too, and serves the transaction's later reads of the shard.
//
// Invariant: such a read waits once, and at most for Closer.patience. If the replica still cannot serve it then, the
// reader is sent to the leader. Nobody waits for a replica that lags by more than that (Closer.ask).

import "github.com/kiloraft/kiloraft/shard"

// awaitClosure repeats a read at a follower when that is closed up to its revision, or will not be soon.
func (rd *read) awaitClosure() {
	r, c, revision := rd.r, &rd.r.store.closer, rd.command.Revision
	rd.awaitedClosure = true
	if revision > c.Newest() {
		// A leader believes the revision of a question, so that of a client is checked first. A node that is cut off would
		// hold the reader for as long as that takes, so the closure is for the next one. The leader may close more than
		// it is asked for, and so a question that does not wait for the check often saves a round trip.
		c.queue.Submit(func() { c.ask(r, c.Newest()) })
		r.store.cfg.Revisions.IsAllocated(revision, func(allocated bool, err error) {
			if err == nil && allocated {
				r.store.learnRevision(revision)
				c.queue.Submit(func() { c.askIfUnknown(r, revision) })
			}
		})
		rd.fail(r.notLeader())
		return
	}
	c.queue.Submit(func() {
		w := &closeWait{revision: revision, done: rd.readAtRevision, isPending: (*Replica).mayKnowSoon}
		if r.closing == nil || r.closing.asked < revision {
			c.closeAhead(r, revision)
		}
		if c.askIfUnknown(r, revision) {
			w.replicas = []*Replica{r}
		}
		c.wait(w)
	})
}

// askIfUnknown is ask for a replica that may have the revision by now. It returns false then.
func (c *Closer) askIfUnknown(r *Replica, revision shard.Revision) bool {
	return r.knownUpTo(r.descriptor.Load().Epoch.Version) < revision && c.ask(r, revision)
}

// mayKnowSoon reports whether the replica lacks a revision that it has asked for, and has not been refused.
func (r *Replica) mayKnowSoon(revision shard.Revision) bool {
	x := r.closing
	return x != nil && (x.refused < revision || len(x.unapplied) > 0) &&
		r.knownUpTo(r.descriptor.Load().Epoch.Version) < revision
}
