package raftgroup

import (
	"fmt"
	"sync/atomic"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kiloraft/kiloraft/shard"
)

// Proposal is one operation that is to get into the log.
type Proposal struct {
	// Header and Body together are the operation's bytes. The caller must not modify them
	// until Done is called.
	Header, Body []byte
	// Term is the only term in which the operation may be proposed.
	Term uint64
	// Cancelled may be set at any time. The proposal is dropped if it is not in an entry yet.
	// The flag is read when entries are made, and not before. So if a second proposal is handed
	// in after a first one was cancelled, the first never follows the second in the log.
	Cancelled atomic.Bool
	// Done is called exactly once, on the group's turn, and must not block. err is one of:
	//   - nil: the operation was applied; see Result.
	//   - shard.ErrDropped or a shard.NotLeaderError: it has no effect, and never will.
	//   - shard.ErrUndetermined: it may or may not take effect.
	//   - shard.ErrUnavailable, shard.ErrStopped or a shard.WrongShardError: the group had
	//     stopped before the operation was proposed.
	Done func(res Result, err error)
}

// proposalOverhead is the memory that a waiting proposal takes besides its bytes.
const proposalOverhead = 64

func (p *Proposal) cost() int64 { return int64(len(p.Header)+len(p.Body)) + proposalOverhead }

// Propose hands p to the group. After an error (shard.ErrBusy, or the group has stopped) nothing
// was done and Done is not called. Operations get into the log in the order of the calls.
// Propose may be called on the group's turn.
func (g *Group) Propose(p *Proposal) error {
	h := g.host
	if n := h.proposalBytes.Add(p.cost()); n > h.cfg.ProposalBytesMax && n > p.cost() {
		h.proposalBytes.Add(-p.cost())
		return shard.ErrBusy
	}
	err := g.push(func(m *mail) { m.proposals = append(m.proposals, p) })
	if err != nil {
		h.proposalBytes.Add(-p.cost())
	}
	return err
}

// finishProposal returns p's bytes to the budget, and reports its outcome.
func (h *Host) finishProposal(p *Proposal, res Result, err error) {
	h.proposalBytes.Add(-p.cost())
	p.Done(res, err)
}

// proposals are the operations and membership changes that this replica is to get into the log,
// until their fate is known. An operation waits, is packed into an entry together with all others
// that wait, and is pending until that entry is applied or cannot be any more.
type proposals struct {
	g       *Group
	waiting []*Proposal
	pending []pendingEntry
	unused  []*Proposal // empty; the memory of an applied entry's proposals, for the next entry
	// The positions of the last entry that this replica has proposed, and of the last membership change.
	last, lastChange Position
}

// unusedProposalsMax bounds the capacity of proposals.unused, which a group keeps while it sleeps.
const unusedProposalsMax = 4

// pendingEntry is an entry of this replica that is not applied yet. It holds either operations
// or one membership change.
type pendingEntry struct {
	position       Position
	proposals      []*Proposal
	membershipDone func(error)
	proposedAt     uint64 // the group's clock
	applied        bool   // in this turn, which has finished its proposals
}

// accept adds new proposals to those that wait, and refuses all that are not for the current
// term.
func (q *proposals) accept(proposals []*Proposal) {
	q.waiting = append(q.waiting, proposals...)
	if len(q.waiting) == 0 {
		return
	}
	term, leads := q.g.raft.leads()
	keep := q.waiting[:0]
	for _, p := range q.waiting {
		if leads && p.Term == term {
			keep = append(keep, p)
		} else {
			q.g.host.finishProposal(p, Result{}, q.g.notLeader())
		}
	}
	clear(q.waiting[len(keep):])
	q.waiting = keep
}

// canPropose reports whether waiting operations may be proposed now. During a transfer of
// leadership raft would drop them. They wait until the transfer has ended. They also wait for the turn after an
// election: see step.
func (q *proposals) canPropose() bool {
	if len(q.waiting) == 0 || q.g.transfer != nil || q.g.log.LastTerm() < q.waiting[0].Term {
		return false
	}
	n := q.uncommitted()
	return n < uncommittedEntriesMax || (n < distantEntriesMax && q.g.host.cfg.RoundTrip.IsLong())
}

// uncommitted returns the number of this replica's entries that wait for a quorum. A committed
// entry makes room before it is applied. So the next entry leaves in the message that tells
// followers of the commit.
func (q *proposals) uncommitted() (n int) {
	if len(q.pending) == 0 {
		return 0
	}
	commit := q.g.raft.BasicStatus().Commit
	for i := range q.pending {
		if q.pending[i].position.Index > commit {
			n++
		}
	}
	return n
}

// propose packs all waiting operations into as few entries as possible, and proposes these in
// one message. While an earlier entry waits for a quorum, new operations wait too. They share
// the next entry, which costs the log, the network and the disk hardly more than one operation.
func (q *proposals) propose(r *round) {
	if !q.canPropose() {
		return
	}
	q.dropCancelled()
	if len(q.waiting) == 0 {
		return
	}
	g := q.g
	var entries []*raftpb.Entry
	first := len(q.pending)
	for start := 0; start < len(q.waiting); {
		size, n := 1, 0
		for _, p := range q.waiting[start:] {
			b := operationBytes(p)
			if n > 0 && size+b > entryBytesMax {
				break
			}
			size += b
			n++
		}
		data := append(make([]byte, 0, size), entryFormat)
		for _, p := range q.waiting[start : start+n] {
			data = appendOperation(data, p)
		}
		entries = append(entries, &raftpb.Entry{Data: g.compressEntry(&r.compressor, data)})
		q.pending = append(q.pending, pendingEntry{proposedAt: g.clock, proposals: append(q.unused, q.waiting[start:start+n]...)})
		q.unused = nil
		start += n
	}
	g.host.stats.entries.Add(uint64(len(entries)))
	g.host.stats.operations.Add(uint64(len(q.waiting)))
	clear(q.waiting)
	q.waiting = q.waiting[:0]

	position, err := q.step(entries)
	if err != nil { // too much is uncommitted
		for _, e := range q.pending[first:] {
			for _, p := range e.proposals {
				g.host.finishProposal(p, Result{}, shard.ErrDropped)
			}
		}
		clear(q.pending[first:])
		q.pending = q.pending[:first]
	}
	for i := range q.pending[first:] {
		q.pending[first+i].position = Position{Index: position.Index + uint64(i), Term: position.Term}
	}
}

// step proposes entries, and returns the position of the first. raft appends copies of them, and does not tell where.
// But within its term a leader's log only grows, and only by the term's first entry and by proposals. So the position
// is known once the log has that first entry, which the caller has made sure of.
func (q *proposals) step(entries []*raftpb.Entry) (Position, error) {
	g := q.g
	m := newMessage(messageFields{kind: raftpb.MsgProp, from: uint64(g.replica)})
	m.Entries = entries
	if err := g.raft.Step(m); err != nil {
		return Position{}, err
	}
	if term := g.log.LastTerm(); q.last.Term != term {
		index, _ := g.log.LastIndex() // it never fails
		q.last = Position{Index: index, Term: term}
	}
	first := Position{Index: q.last.Index + 1, Term: q.last.Term}
	q.last.Index += uint64(len(entries))
	return first, nil
}

// checkPositions is called with the entries of each Ready. If step were wrong, callers would get each other's results.
func (q *proposals) checkPositions(entries []*raftpb.Entry) {
	e := entries[len(entries)-1]
	if term, leads := q.g.raft.leads(); leads && term == q.last.Term && e.GetIndex() != q.last.Index {
		panic(fmt.Sprintf("raftgroup: shard %d has proposed entries up to %d, and raft has appended up to %d",
			q.g.shard, q.last.Index, e.GetIndex()))
	}
}

// dropCancelled drops waiting operations that were cancelled.
func (q *proposals) dropCancelled() {
	keep := q.waiting[:0]
	for _, p := range q.waiting {
		if p.Cancelled.Load() {
			q.g.host.finishProposal(p, Result{}, shard.ErrDropped)
		} else {
			keep = append(keep, p)
		}
	}
	clear(q.waiting[len(keep):])
	q.waiting = keep
}

// entryAt returns this replica's own entry at a position that is being applied; nil if the entry
// there is another's. Index and term must both agree: with another term, another leader's entry
// was committed in its place. The entries are not in order of index: one of an earlier term that
// was overwritten may be above one of the current term.
func (q *proposals) entryAt(at Position) *pendingEntry {
	for i := range q.pending {
		if e := &q.pending[i]; e.position == at {
			e.applied = true
			return e
		}
	}
	return nil
}

// expire gives up entries of an earlier leadership whose fate nothing has decided for long. A
// shard without a quorum, or a removed replica that never learns of it, would otherwise hold their
// bytes forever, and these count against the budget of the whole node.
func (q *proposals) expire() {
	if len(q.pending) == 0 {
		return
	}
	term, leads := q.g.raft.leads()
	keep := q.pending[:0]
	for i := range q.pending {
		e := q.pending[i]
		if leads && e.position.Term == term || q.g.clock-e.proposedAt <= pendingTimeouts*uint64(q.g.host.cfg.ElectionTicks) {
			keep = append(keep, e)
		} else {
			q.abandon(&e, shard.ErrUndetermined)
		}
	}
	clear(q.pending[len(keep):])
	q.pending = keep
}

// resolve removes the entries whose fate the applied position decides. An entry that was not
// found when its index was applied is not in the log, and never will be. The same holds for one
// above the applied index once an entry of a later term is applied: terms never decrease along
// a log.
func (q *proposals) resolve() {
	applied := q.g.applied
	keep := q.pending[:0]
	for i := range q.pending {
		e := q.pending[i]
		switch {
		case e.position.Index <= applied.Index && e.applied:
			if cap(e.proposals) <= unusedProposalsMax {
				q.unused = recycled(e.proposals)
			}
		case e.position.Index <= applied.Index || e.position.Term < applied.Term:
			q.abandon(&e, shard.ErrDropped)
		default:
			keep = append(keep, e)
		}
	}
	clear(q.pending[len(keep):])
	q.pending = keep
}

// resolveInstalled follows the installation of a snapshot. A snapshot shows how far the log was
// applied, but not which entries led there.
func (q *proposals) resolveInstalled() {
	for i := range q.pending {
		if e := &q.pending[i]; e.position.Index <= q.g.applied.Index {
			e.applied = true // resolve only removes it
			q.abandon(e, shard.ErrUndetermined)
		}
	}
	q.resolve()
}

// abandon ends an entry without a result.
func (q *proposals) abandon(e *pendingEntry, err error) {
	for _, p := range e.proposals {
		q.g.host.finishProposal(p, Result{}, err)
	}
	if e.membershipDone != nil {
		e.membershipDone(err)
	}
}

// abandonAll ends everything when the group stops. Callers whose operation was not proposed yet
// get refusal.
func (q *proposals) abandonAll(refusal error) {
	pending, waiting := q.pending, q.waiting
	q.pending, q.waiting = nil, nil
	for i := range pending {
		q.abandon(&pending[i], shard.ErrUndetermined)
	}
	for _, p := range waiting {
		q.g.host.finishProposal(p, Result{}, refusal)
	}
}
