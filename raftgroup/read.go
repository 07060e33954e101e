package raftgroup

import (
	"encoding/binary"
	"slices"
	"sync/atomic"

	"go.etcd.io/raft/v3"

	"github.com/kiloraft/kiloraft/raftgroup/rollcall"
	"github.com/kiloraft/kiloraft/shard"
)

// reads are a group's reads until it is confirmed that this replica still leads. Usually a roll call does that, which
// is like one ReadIndex for all groups of the node. TiKV uses a lease or a ReadIndex of the one region instead. The
// transcript testdata/roll_call.txt shows roll calls, and one that fails.
//
// # The simple case
//
// A leader may have been replaced without knowing it. For example, node n1 is cut off, n3 is elected and writes a=2,
// and n1 still has a=1. So raft offers ReadIndex: the leader notes its commit index, sends heartbeats, and serves the
// read when a quorum has answered and that index is applied.
//
// That costs messages for each group that is read, and keeps the group from sleeping. A lease, which is a time in which
// no other replica can be elected, costs none but relies on the clock (lease.go). If n1's virtual machine is paused for
// a minute and its clock stands still, n1 resumes with a lease that has long ended. So a lease confirms a read only if
// the read or the node is set to trust the clock.
//
// # The roll call
//
// A follower promises to vote for nobody else while its node supports the leader's node in one epoch (support.go,
// lease.go). So it is enough to ask the nodes whether these epochs still last, and one question serves all groups:
//
//	n1 leads shards s5 and s6                        n2's replicas of both have promised in epoch 7
//
//	reads arrive at s5 and s6
//	"call 41; I know revision 900"            ->
//	                                          <-     "call 41, revision 900: I support you in epoch 7"
//	n1 and n2 are a quorum of both shards,
//	so both leaders serve their reads
//
// An epoch that has ended never comes back. So n2's replicas had voted for no successor when call 41 was sent, however
// late the answer arrives. n2's transport answers by itself, and no group wakes on either node.
//
// If n2 names another epoch or is 2 ms late, n1 asks n3. The roll call fails as soon as the answers rule out a quorum,
// or after 1 to 1.5 s of silence, and the group's reads then share a ReadIndex. A leader that has no promises of a
// quorum uses ReadIndex from the start. So does one that has ordered a transfer of leadership in its term, because that
// order overrides the promises. Package rollcall chooses whom to call, and lists the other evidence that can save a
// call.
//
// # The rules
//
//   - A confirmation counts only if it was requested after the read arrived. A read that arrives while call 41 is under
//     way waits for call 42, because n2 may have answered call 41, ended the epoch and helped n3 to commit a write
//     before that read. All reads that arrive meanwhile share call 42. Likewise, a group has one ReadIndex in flight,
//     and later reads share the next one.
//   - A read at a revision is the exception. Revisions order the writes of all shards, and are allocated in ascending
//     order. Revision 900 was allocated before n2 answered. A successor is elected later, and allocates the revisions
//     of its writes later still, so it writes only above 900. The answer to call 41 therefore confirms every read at
//     revision 900 or below, whenever it arrives.
//   - A confirmed read waits until the commit index that the leader noted for it is applied. If entry 12 was committed
//     then and only 11 is applied, the read waits for entry 12.
//   - A new leader confirms nothing until it has applied an entry of its own term. For example, n1 commits entry 12,
//     answers the client and dies. n2 is elected with entry 12 in its log, but its commit index is still 11. Only when
//     its own first entry, 13, is applied is its state known to have all acknowledged writes.
//   - A deposed leader's ReadIndex is not confirmed by its successor, to which raft would forward it. So a ReadIndex is
//     requested only while this replica leads, and neither MsgReadIndex nor its response is accepted from the network.
//   - raft gets no context of a heartbeat that it has not made, because it would take that for a confirmation
//     (sleep.go).
//
// # Without a turn
//
// A leader is settled while it has no successor and has applied its whole log. Its visible state is then the newest
// one, so a watch on a thousand idle shards needs only the confirmation, and no turn of any group. Any goroutine can
// find out whether epochs last. But the promises, the term, the members and the log belong to the group's turn, so the
// leader publishes its promises for Group.ConfirmSettled and Group.IsSettled.
//
// It publishes them only from the end of one turn to the beginning of the next. So they are withdrawn before the group
// proposes a split, orders a transfer, steps down or votes. Group.Status would be too late: if n1 orders n2 to take
// over, the order leaves during the turn, and n2 may lead before n1 has published its next status.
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

// settledState has the promises to a leader that has applied its whole log, for other goroutines.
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
