package replica

import (
	"fmt"
	"sync/atomic"

	"github.com/kiloraft/kiloraft/shard"
)

// A write may get its revision from an oracle that was confirmed when the write arrived (arrival.go), and has been
// deposed since. The revision is then below those of the successor. The write must not be lost to a running watch, a
// backup, a standby, the end of a lease or a read at a revision, which all rely on the shard being closed up to some
// revision.
//
// Invariant: a write's revision is above every revision up to which a leader has closed its keys.
//
//   - This leader closes its shard only up to revisions that its node knows (assertKnown). So it asks for revisions
//     above the newest of these, the floor. A deposed oracle has none above a successor's, and then needs the roll
//     call, which fails.
//   - The node may not know how far an earlier leader, or that of a merged neighbour, has closed the keys. So after it
//     has taken them over, it accepts no voucher until it is informed: it has learned the newest revision from a
//     confirmed oracle (closedNode.AskOracle).
//   - Nor does it know how far other nodes have closed their shards. So unless informed leaders on this node have all
//     parts of a transaction, that needs a roll call once the parts exist.
//
// The revision is also above all that the write's client has seen, because a retry looks for its first attempt only
// there.

// assertKnown panics unless the node knows a revision up to which this leader closes its shard. It is called where a
// closed revision is published, and before the leader waits for its writes: those that it does not wait for rely on the floor.
// No write has InitialRevision, so nobody needs to know that.
func (r *Replica) assertKnown(closed shard.Revision) {
	if known := r.store.NewestRevision(); closed > max(known, shard.InitialRevision) {
		panic(fmt.Sprintf("shard %d is closed up to revision %d, and its node knows only %d", r.shardID, closed, known))
	}
}

// takeOvers numbers the moments at which a leader on this node has begun a term, or has got another descriptor.
type takeOvers struct {
	last atomic.Uint64
	// informed is the last one after which a confirmed oracle has told the node the newest revision.
	informed atomic.Uint64
}

// inform is called on the queue of the closed.Tracker, when the node knows a revision that was the newest after a takeover.
func (t *takeOvers) inform(takeOver uint64) { t.informed.Store(max(t.informed.Load(), takeOver)) }

// noteTakeOver is called before the leader admits writes in its new term or span.
func (r *Replica) noteTakeOver() { r.takeOver.Store(r.store.takeOvers.last.Add(1)) }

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

// newestSeen returns the newest revision that the clients of the batch have seen.
func (a *revisionAllocator) newestSeen() (newest shard.Revision) {
	for _, w := range a.batch {
		newest = max(newest, w.seen)
	}
	return newest
}
