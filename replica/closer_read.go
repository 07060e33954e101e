package replica

// The reads of a transaction name one revision, which is too new for a follower. If each of them went to the leader,
// each would cost a round trip. So a read that asks for the nearest replica (shard.Command.Stale) waits there for a
// closure instead. That takes one round trip, too, and serves the transaction's later reads of the shard.
//
// Invariant: such a read waits once, and at most for Closer.patience. If the replica still cannot serve it then, the
// reader is sent to the leader. Nobody waits for a replica that lags by more than that (Closer.ask).

import "github.com/kiloraft/kiloraft/shard"

// closeAheadFactor bounds the replicas that are closed ahead, for each one that has made a transaction wait.
const closeAheadFactor = 8

// waitCounts has the number of replicas that have made readers wait, for some recent revisions. A collision only starts
// a count again. It belongs to the closer's queue.
type waitCounts [251]struct {
	revision shard.Revision
	replicas int
}

// add counts one more replica, and returns the count of the revision.
func (w *waitCounts) add(revision shard.Revision) int {
	count := &w[revision%shard.Revision(len(w))]
	if count.revision != revision {
		count.revision, count.replicas = revision, 0
	}
	count.replicas++
	return count.replicas
}

// awaitClosure repeats a read at a follower when that is closed up to its revision, or will not be soon.
func (rd *read) awaitClosure() {
	r, c, revision := rd.r, &rd.r.store.closer, rd.command.Revision
	rd.awaitedClosure = true
	if revision > c.newest() {
		// A leader believes the revision of a question, so that of a client is checked first. A node that is cut off would
		// hold the reader for as long as that takes, so the closure is for the next one. The leader may close more than
		// it is asked for, and so a question that does not wait for the check often saves a round trip.
		c.queue.Submit(func() { c.ask(r, c.newest()) })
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
			c.closeAhead(revision)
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

// closeAhead is called when a replica makes a reader wait. If several have done so for one revision, a transaction
// goes from shard to shard. Closing all of them at once then spares it a round trip for each.
func (c *Closer) closeAhead(revision shard.Revision) {
	waits, all := c.waitCounts.add(revision), c.store.replicas.all()
	if waits < 2 || len(all)-1 > waits*closeAheadFactor || !c.store.cfg.RoundTrip.CrossesZones() {
		return
	}
	for _, r := range all {
		d := r.descriptor.Load()
		if d != nil && d.ID != shard.MetaID && !r.leadership.Load().Leading && r.knownUpTo(d.Epoch.Version) < revision {
			c.ask(r, revision)
		}
	}
}
