package replica

import (
	"time"

	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/replica/internal/closed"
	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
)

// closedSource is a replica as package closed sees it. That package explains closed revisions. This file has the two
// ends that need the replica's reads: the leader's answer (CloseUpTo), and the follower's wait (read.awaitClosed).
type closedSource struct{ *Replica }

func (r closedSource) Descriptor() *shard.Descriptor        { return r.descriptor.Load() }
func (r closedSource) LastRevision() shard.Revision         { return shard.Revision(r.lastRevision.Load()) }
func (r closedSource) Applied() uint64                      { return r.applied.Load() }
func (r closedSource) ServesReads(d *shard.Descriptor) bool { return r.servesReads(d) }
func (r closedSource) ApplyUpTo(p raftgroup.Position)       { r.group.ApplyUpTo(p) }

func (r closedSource) Parts() []*shard.Part {
	if parts := r.parts.Load(); parts != nil {
		return *parts
	}
	return nil
}

// CloseUpTo finds out what a read at the revision would (read_at_revision.go). An idle leader needs no turn for that.
func (r closedSource) CloseUpTo(revision shard.Revision, done func(closed.Revision)) {
	addTo(&r.store.stats.CloseRequests, 1)
	r.confirmIdle(revision, func(upTo shard.Revision) {
		if upTo == 0 {
			r.closeOnTurn(revision, done)
			return
		}
		done(r.closedRevision(upTo))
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

func (r *Replica) closeOnTurn(revision shard.Revision, done func(closed.Revision)) {
	if !r.store.cfg.RoundTrip.IsLong() { // a higher revision spares the next question, but may need a roll call
		revision = max(revision, r.allocator.newestWithoutWait())
	}
	rd := r.store.newRead(r, 0, func(p shard.Response) {
		if p.Err != nil {
			done(closed.Revision{})
			return
		}
		done(r.closedRevision(revision))
	})
	if rd == nil {
		done(closed.Revision{})
		return
	}
	rd.command = shard.Command{Kind: shard.KindWatch, Revision: revision} // needs no view; see answerConfirmations
	r.allocator.awaitWrites(rd)
}

// closedRevision returns how far the published state is closed. That state has all versions up to a revision, except
// those of its parts.
func (r *Replica) closedRevision(revision shard.Revision) closed.Revision {
	s, _ := r.State()
	if s.Descriptor.IsFrozen() || s.Restoring() {
		return closed.Revision{}
	}
	for _, part := range s.Parts {
		revision = min(revision, part.Last)
	}
	if !r.store.written.Load() {
		revision = shard.InitialRevision
	}
	r.assertKnown(revision)
	position := raftgroup.Position{Index: s.Applied, Term: s.AppliedTerm}
	return closed.Revision{UpTo: revision, EpochVersion: s.Descriptor.Epoch.Version, Position: position}
}

// isClosed reports whether a closed revision covers the read, in a view that is opened from now on.
func (rd *read) isClosed() bool {
	return rd.command.Revision != 0 && rd.command.Revision <= rd.r.closed.ByLeader(rd.epochVersion)
}

// awaitClosed repeats a read at a follower when that is closed up to its revision, or will not be soon.
//
// The reads of a transaction name one revision, which is too new for a follower. If each of them went to the leader,
// each would cost a round trip. So a read that asks for the nearest replica (shard.Command.Stale) waits here instead.
// That takes one round trip, too, and serves the transaction's later reads of the shard.
//
// Invariant: such a read waits once, and at most for closed.Tracker.Patience. If the replica still cannot serve it
// then, the reader is sent to the leader. Nobody waits for a replica that lags by more than that.
func (rd *read) awaitClosed() {
	r, s, revision := rd.r, rd.r.store, rd.command.Revision
	rd.awaitedClosed = true
	if revision <= s.local.Newest() {
		s.closed.Await(&r.closed, revision, rd.readAtRevision)
		return
	}
	// A leader believes the revision of a question, so that of a client is checked first. A node that is cut off would
	// hold the reader for as long as that takes, so the answer is for the next one. The leader may close more than it
	// is asked for, and so a question that does not wait for the check often saves a round trip.
	s.closed.AskForNewest(&r.closed)
	s.cfg.Revisions.IsAllocated(revision, func(allocated bool, err error) {
		if err == nil && allocated {
			s.learnRevision(revision)
			s.closed.AskFor(&r.closed, revision)
		}
	})
	rd.fail(r.notLeader())
}

// ClosedRevisions returns the tracker of the store's closed revisions. The node calls its Tick and ReceiveDatagram.
func (s *Store) ClosedRevisions() *closed.Tracker { return s.closed }

// IsCloseDatagram reports whether a datagram with this first byte is for Store.ClosedRevisions.
func IsCloseDatagram(kind byte) bool { return closed.IsDatagram(kind) }

func (s *Store) newClosedTracker() *closed.Tracker {
	cfg := &s.cfg
	return closed.New(closed.Config{Self: cfg.Node, Node: closedNode{s}, Env: cfg.Env,
		Queue: cfg.Env.NewQueue("replica/closer"), Engine: cfg.Engine, DiskPool: cfg.DiskPool, Logger: cfg.Logger,
		RoundTrip: cfg.RoundTrip, SendDatagram: cfg.SendDatagram, Vouch: cfg.Vouch})
}

// closedNode is a store as a closed.Node.
type closedNode struct{ *Store }

func (s closedNode) Replicas() []*closed.Replica   { return s.replicas.inOrder().closed }
func (s closedNode) Newest() shard.Revision        { return s.local.Newest() }
func (s closedNode) Learn(revision shard.Revision) { s.learnRevision(revision) }
func (s closedNode) HasSeenWrite() bool            { return s.written.Load() }

func (s closedNode) Replica(id shard.ID) (*closed.Replica, bool) {
	if r, here := s.replicas.get(id); here {
		return &r.closed, true
	}
	return nil, false
}

// AskOracle does not use Config.Revisions, where writes would wait for the answer. The age of stale reads is a matter
// of clocks anyway, so the question is usually a poll.
func (s closedNode) AskOracle(timeout time.Duration, answered func(newest shard.Revision, informed func())) {
	takeOvers := s.takeOvers.last.Load()
	question := shard.Command{Kind: shard.KindAllocate, InAnyRole: true,
		Poll: s.cfg.OwnWrites.HasStart() && s.takeOvers.informed.Load() >= takeOvers}
	s.cfg.Router.DoWith(question, router.Options{Timeout: timeout}, func(res shard.Result, err error) {
		var revisions shard.Revisions
		if err == nil {
			revisions, err = res.Revisions()
		}
		if err != nil {
			return
		}
		newest := max(revisions.Newest, shard.InitialRevision)
		s.AddCompaction(revisions.Compacted)
		s.learnRevision(newest)
		s.cfg.OwnWrites.SetStart(newest)
		answered(newest, func() { s.takeOvers.inform(takeOvers) })
	})
}
