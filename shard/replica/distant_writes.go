package replica

import (
	"slices"
	"sync/atomic"

	"github.com/kiloraft/kiloraft/shard"
)

// Between distant nodes a roll call for a write's revision would take as long as the write's replication. So the oracle
// may rely on its lease for the writes of its own node (rollcall.DistantWrites). If the node's clock has missed a pause,
// that oracle may be deposed, and the revisions are below those of its successor.
//
// Such a write is out of order in real time. A watch that begins after a successor's revision misses it, unless its
// subscription has arrived here first. But it must not be lost to a running watch, a backup, a standby or a read at a
// revision, which all rely on the shard being closed up to some revision.
//
// Invariant: a write's revision is above every revision up to which a leader has closed its keys.
//
//   - This leader closes its shard only up to revisions that its node knows. So it asks for revisions above the newest
//     of these. A deposed oracle has none above a successor's, and then needs the roll call, which fails.
//   - The node may not know how far an earlier leader, or that of a merged neighbour, has closed the keys. So after it
//     has taken them over, it first has to learn the newest revision from a confirmed oracle (Closer.askOracle).
//   - Nor does it know how far other nodes have closed their shards. So a transaction relies on the lease only if this
//     node leads the shards of all its parts. A shard that has a part is not closed any further.
//
// The revision is also above the start of the shard's subscriptions, and above all that the write's client has seen. A
// retry looks for its first attempt only there.

// takeOvers numbers the moments at which a leader on this node has begun a term, or has got another descriptor.
type takeOvers struct {
	last atomic.Uint64
	// informed is the last one after which a confirmed oracle has told the node the newest revision.
	informed atomic.Uint64
}

// inform is called on the closer's queue, when the node knows a revision that was the newest after a takeover.
func (t *takeOvers) inform(takeOver uint64) { t.informed.Store(max(t.informed.Load(), takeOver)) }

// noteTakeOver is called before the leader admits writes in its new term or span.
func (r *Replica) noteTakeOver() { r.takeOver.Store(r.store.takeOvers.last.Add(1)) }

// noteWatch is called before a subscription begins after a revision. That may be a future one, which only costs writes
// their roll call.
func (r *Replica) noteWatch(after shard.Revision) {
	for {
		highest := r.watchedAfter.Load()
		if uint64(after) <= highest || r.watchedAfter.CompareAndSwap(highest, uint64(after)) {
			return
		}
	}
}

// isInformed reports whether no earlier leader has closed this one's keys above the node's newest revision.
func (r *Replica) isInformed() bool { return r.takeOver.Load() <= r.store.takeOvers.informed.Load() }

// leadsPart reports whether an informed leader on this node has the part of a transaction in the shard of a key.
func (s *Store) leadsPart(key []byte, attempt shard.AttemptID) bool {
	r := s.replicas.covering(&shard.Command{Kind: shard.KindGet, Key: key})
	if r == nil {
		return false
	}
	state, _ := r.State()
	l := r.leadership.Load()
	return state.Part(attempt) != nil && l.Leading && l.Term == state.AppliedTerm && r.isInformed()
}

// knowsClosures reports whether no key of the batch can have been closed above the node's newest revision.
func (a *revisionAllocator) knowsClosures() bool {
	return a.r.isInformed() &&
		!slices.ContainsFunc(a.batch, func(w *write) bool { return w.transaction != nil && !w.transaction.ledHere })
}

// newestSeen returns the newest revision that the clients of the batch, or the shard's watches, have seen.
func (a *revisionAllocator) newestSeen() shard.Revision {
	newest := shard.Revision(a.r.watchedAfter.Load())
	for _, w := range a.batch {
		newest = max(newest, w.seen)
	}
	return newest
}
