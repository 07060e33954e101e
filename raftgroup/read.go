package raftgroup

import (
	"encoding/binary"
	"slices"
	"sync/atomic"

	"go.etcd.io/raft/v3"

	"github.com/kiloraft/kiloraft/raftgroup/rollcall"
	"github.com/kiloraft/kiloraft/shard"
)

// reads are a group's reads until it is confirmed that this replica leads.
//
// In the simple case a quorum has promised to vote for nobody else, and the node finds out that these promises are in
// force (read.go). Then the commit index covers every write that was acknowledged before the reads arrived, and
// they wait only until that index is applied.
//
// Otherwise raft's ReadIndex asks the followers, which wakes the group. A read may only use a ReadIndex that was requested
// after the read arrived. So one ReadIndex is in flight at a time, and all reads that arrive meanwhile
// share the next one.
//
// A deposed leader's ReadIndex must not be confirmed by its successor. So a ReadIndex is
// requested only while this replica leads and has applied an entry of its term. Neither
// MsgReadIndex nor its response is accepted from the network. And raft gets no context of a heartbeat
// that it has not made (sleep.go).
type reads struct {
	g         *Group
	waiting   []ReadRequest
	called    []*readBatch // wait for a roll call, which needs no ticks
	doubted   bool         // a roll call has failed, so the waiting reads need a ReadIndex
	inFlight  *readBatch
	confirmed []readBatch // wait until their index is applied
	counter   uint64      // of ReadIndex requests
}

// readBatch is the reads that share one confirmation.
type readBatch struct {
	context     []byte // names the request in raft's answer, and does not leave the node
	term        uint64
	requestedAt uint64 // the group's clock
	index       uint64
	reads       []ReadRequest
}

// ReadRequest is a read request that needs a confirmed leader.
type ReadRequest any

// Read submits a read. The group hands it to Machine.Confirmed when the applied state is at
// least as new as this call. After an error (shard.ErrBusy, or the group has stopped) it does
// not.
func (g *Group) Read(r ReadRequest) error {
	if g.host.readsWaiting.Load() >= readsWaitingMax {
		return shard.ErrBusy
	}
	return g.Confirm(r)
}

// Confirm is Read without the limit on waiting reads. It is for requests of which there are
// only a few at a time, and on which much depends.
func (g *Group) Confirm(r ReadRequest) error {
	g.host.readsWaiting.Add(1)
	err := g.push(func(m *mail) { m.reads = append(m.reads, r) })
	if err != nil {
		g.host.readsWaiting.Add(-1)
	}
	return err
}

func (q *reads) accept(reads []ReadRequest) { q.waiting = append(q.waiting, reads...) }

// requestIndex confirms the waiting reads by promises, or else requests a ReadIndex unless another one is in flight.
func (q *reads) requestIndex() {
	if q.inFlight == nil && len(q.waiting)+len(q.called)+len(q.confirmed) == 0 {
		return
	}
	g := q.g
	term, leads := g.raft.leads()
	if !leads {
		q.abandon(g.notLeader())
		return
	}
	if q.inFlight != nil && q.inFlight.term != term {
		q.retry() // raft dropped it when the term ended
	}
	if len(q.waiting) > 0 {
		q.confirmByPromises(term)
	}
	// Until an entry of the term is applied the reads wait: the commit index that raft would
	// return may be below entries that were acknowledged.
	if q.inFlight != nil || len(q.waiting) == 0 || g.applied.Term != term {
		return
	}
	q.counter++
	b := &readBatch{context: binary.AppendUvarint(nil, q.counter), term: term, requestedAt: g.clock, reads: q.waiting}
	q.waiting, q.doubted = nil, false
	q.inFlight = b
	g.host.stats.readIndexes.Add(1)
	g.wakeUp() // a ReadIndex that was lost is found by ticks
	g.raft.ReadIndex(b.context)
}

// confirmByPromises confirms the waiting reads that need no message, and makes a roll call for the others. It leaves
// them waiting if only a ReadIndex can help.
func (q *reads) confirmByPromises(term uint64) {
	g, calls := q.g, q.g.host.rollCalls
	index := g.raft.BasicStatus().Commit
	if calls.Trust() == rollcall.Always && g.hasLease() {
		q.confirmed = append(q.confirmed, readBatch{term: term, index: index, reads: q.waiting})
		q.waiting = nil
		return
	}
	if q.doubted || !g.isSupported() {
		return
	}
	promises := g.scratch
	proven, rest, revision := g.divideReads(q.waiting, promises)
	q.waiting = nil
	if len(proven) > 0 {
		q.confirmed = append(q.confirmed, readBatch{term: term, index: index, reads: proven})
	}
	if len(rest) == 0 {
		return
	}
	b := &readBatch{term: term, index: index, reads: rest}
	answered := func(confirmed bool) { g.RunOnTurn(func() { q.answered(b, confirmed) }, func(error) {}) }
	if calls.Confirm(promises, revision, answered) {
		q.confirmed = append(q.confirmed, *b)
	} else {
		q.called = append(q.called, b)
	}
}

// divideReads reorders reads, and returns those that need no roll call, and the rest. revision is the highest that the
// rest need, or 0 if one needs the latest state.
func (g *Group) divideReads(reads []ReadRequest, promises []rollcall.Promise) (
	proven, rest []ReadRequest, revision shard.Revision,
) {
	h, n, latest := g.host, 0, false
	var known shard.Revision // is looked up when a read needs it
	for i, r := range reads {
		var need rollcall.Need
		if r, ok := r.(rollcall.Read); ok {
			need = r.Need()
		}
		if need.Revision > known {
			known = h.rollCalls.ConfirmedRevision(promises)
		}
		switch {
		case need.Revision != 0 && need.Revision <= known,
			h.rollCalls.HasConfirmed(promises, need.Arrival),
			need.AcceptsLease && h.support.hasQuorumNow(promises):
			reads[i], reads[n] = reads[n], r
			n++
		default:
			revision, latest = max(revision, need.Revision), latest || need.Revision == 0
		}
	}
	if latest {
		revision = 0
	}
	return reads[:n:n], reads[n:], revision
}

// answered processes the outcome of a roll call.
func (q *reads) answered(b *readBatch, confirmed bool) {
	i := slices.Index(q.called, b)
	if i < 0 {
		return // the reads were abandoned
	}
	q.called = slices.Delete(q.called, i, i+1)
	if confirmed {
		q.confirmed = append(q.confirmed, *b)
	} else {
		q.waiting, q.doubted = append(b.reads, q.waiting...), true
	}
}

// indexed processes raft's answer to a ReadIndex.
func (q *reads) indexed(rs raft.ReadState) {
	b := q.inFlight
	if b == nil || string(rs.RequestCtx) != string(b.context) {
		return // it was given up
	}
	b.index = rs.Index
	q.confirmed = append(q.confirmed, *b)
	q.inFlight = nil
	if len(q.waiting) > 0 {
		q.requestIndex()
	}
}

// expire is called with every tick. A ReadIndex that takes an election timeout was lost.
func (q *reads) expire() {
	if b := q.inFlight; b != nil && q.g.clock-b.requestedAt > uint64(q.g.host.cfg.ElectionTicks) {
		q.retry()
	}
}

// retry puts the reads in flight first among those that wait for a new context.
func (q *reads) retry() {
	q.waiting = append(q.inFlight.reads, q.waiting...)
	q.inFlight = nil
}

// deliver hands over the reads whose index is applied. The last applied entry must be of the
// current term: a lone voter that was restarted may have been given a commit index below
// entries that it had acknowledged.
func (q *reads) deliver() {
	if len(q.confirmed) == 0 {
		return
	}
	g := q.g
	term, leads := g.raft.leads()
	n := 0
	for _, b := range q.confirmed {
		switch {
		case !leads || b.term != term:
			q.handBack(b.reads, g.notLeader())
		case g.applied.Index >= b.index && g.applied.Term == term:
			q.handBack(b.reads, nil)
		default:
			q.confirmed[n] = b
			n++
		}
	}
	clear(q.confirmed[n:])
	q.confirmed = q.confirmed[:n]
}

// any reports whether reads are under way that need ticks or entries.
func (q *reads) any() bool { return q.inFlight != nil || len(q.waiting)+len(q.confirmed) > 0 }

// abandon hands all reads back with an error.
func (q *reads) abandon(err error) {
	var all []ReadRequest
	for _, b := range q.confirmed {
		all = append(all, b.reads...)
	}
	for _, b := range q.called {
		all = append(all, b.reads...)
	}
	if q.inFlight != nil {
		all = append(all, q.inFlight.reads...)
	}
	all = append(all, q.waiting...)
	q.confirmed, q.inFlight, q.waiting = nil, nil, nil
	q.called, q.doubted = nil, false
	if len(all) > 0 {
		q.handBack(all, err)
	}
}

func (q *reads) handBack(reads []ReadRequest, err error) {
	q.g.host.readsWaiting.Add(-int64(len(reads)))
	if err == nil {
		q.g.host.stats.reads.Add(uint64(len(reads)))
	}
	q.g.machine.Confirmed(reads, err)
}

// newRollCalls returns the caller of a host. Calls and answers overtake the queue of appends. A voucher shares the frame
// of the datagram that follows it.
func newRollCalls(h *Host) *rollcall.Caller {
	return rollcall.NewCaller(rollcall.Config{
		Node: h.cfg.Node, Incarnation: h.cfg.Incarnation, Env: h.env, Queue: h.tickQueue,
		NewestRevision: h.cfg.NewestRevision, Granted: h.support.epochOf, Received: h.support.receivedFrom,
		Send: func(node shard.NodeID, m rollcall.Message) {
			encode := func(frame []byte) []byte { return appendRollCall(frame, m) }
			if m.Kind == rollcall.KindVoucher {
				h.transport.Send(node, rollCallBytesMax, encode)
			} else {
				h.transport.SendUrgent(node, rollCallBytesMax, encode)
			}
		},
	})
}

// RollCalls returns what confirms the leaders of this host.
func (h *Host) RollCalls() *rollcall.Caller { return h.rollCalls }

// A leader is settled while it has no successor and has applied its whole log. A read would then be served from the
// state that is visible already. Group.ConfirmSettled finds that out without a turn.
//
// Any goroutine can find out whether the support of nodes lasts. The promises, the term, the members and the log change
// only on the group's turn, and so does all that the group tells others about them.
//
// Invariant: the promises are published from the end of one turn to the beginning of the next. So they are withdrawn
// before the group proposes a split, orders a transfer, steps down or votes. Status is too stale for this: it is
// published after the turn's messages have left.
type settledState struct {
	published atomic.Pointer[settledLeader] // nil during a turn
	last      *settledLeader                // is published again while it is equal; used on the turn only
}

// settledLeader never changes.
type settledLeader struct {
	term     uint64
	promises []rollcall.Promise
}

// settle is called at the end of a turn.
func (g *Group) settle() {
	if !g.leadership.Leading || g.stopped != nil {
		return
	}
	if last, _ := g.log.LastIndex(); last != g.applied.Index {
		return
	}
	if g.scratch = g.appendPromises(g.scratch[:0]); len(g.scratch) == 0 {
		return
	}
	s := &g.settled
	if s.last == nil || s.last.term != g.leadership.Term || !slices.Equal(s.last.promises, g.scratch) {
		s.last = &settledLeader{term: g.leadership.Term, promises: slices.Clone(g.scratch)}
	}
	s.published.Store(s.last)
}

// unsettle is called before a turn changes anything.
func (g *Group) unsettle() { g.settled.published.Store(nil) }

// IsSettled reports whether, at a moment during the call, this replica led in a term, no other could be elected, and
// Machine.Published had covered every entry of its log. It may report false for a leader whose turn is running. It
// relies on the lease, and so on the clock.
func (g *Group) IsSettled(term uint64) bool {
	l := g.settled.published.Load()
	if l == nil || l.term != term {
		return false
	}
	// An epoch of support that lasts now has lasted since its promise was made.
	return g.host.support.hasQuorumNow(l.promises)
}

// ConfirmSettled is IsSettled for a caller that needs no write above an allocated revision, and relies on the clock
// only if the node does. done gets a revision above which any successor writes. That is at least the given one, and
// shard.MaxRevision stands for all that were allocated before the call. done gets 0 if the leader is not settled. It is
// called once, from any goroutine, perhaps before ConfirmSettled returns.
func (g *Group) ConfirmSettled(term uint64, revision shard.Revision, done func(upTo shard.Revision)) {
	l, calls := g.settled.published.Load(), g.host.rollCalls
	if l == nil || l.term != term {
		done(0)
		return
	}
	if calls.Trust() == rollcall.Always {
		done(upToNow(g.IsSettled(term)))
		return
	}
	if known := calls.ConfirmedRevision(l.promises); known >= revision {
		done(known)
		return
	}
	answered := func(confirmed bool) {
		if confirmed {
			done(max(revision, calls.ConfirmedRevision(l.promises)))
		} else {
			done(0)
		}
	}
	if calls.Confirm(l.promises, revision, answered) {
		answered(true)
	}
	calls.Flush()
}

func upToNow(settled bool) shard.Revision {
	if settled {
		return shard.MaxRevision
	}
	return 0
}
