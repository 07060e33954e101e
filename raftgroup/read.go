package raftgroup

import (
	"encoding/binary"

	"go.etcd.io/raft/v3"

	"github.com/kiloraft/kiloraft/shard"
)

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

// reads are a group's reads until it is confirmed that this replica leads.
//
// In the simple case a quorum has promised to vote for nobody else, and the node finds out that these promises are in
// force (roll_call.go). Then the commit index covers every write that was acknowledged before the reads arrived, and
// they wait only until that index is applied.
//
// Otherwise raft's ReadIndex asks the followers, which wakes the group. A read may only use a ReadIndex that was requested
// after the read arrived. So one ReadIndex is in flight at a time, and all reads that arrive meanwhile
// share the next one.
//
// A deposed leader's ReadIndex must not be confirmed by its successor. So a ReadIndex is
// requested only while this replica leads and has applied an entry of its term. Neither
// MsgReadIndex nor its response is accepted from the network. And raft gets no context of a heartbeat
// that it has not made (sleep_round.go).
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

// any reports whether reads are under way that need ticks or entries.
func (q *reads) any() bool { return q.inFlight != nil || len(q.waiting)+len(q.confirmed) > 0 }

// retry puts the reads in flight first among those that wait for a new context.
func (q *reads) retry() {
	q.waiting = append(q.inFlight.reads, q.waiting...)
	q.inFlight = nil
}

// expire is called with every tick. A ReadIndex that takes an election timeout was lost.
func (q *reads) expire() {
	if b := q.inFlight; b != nil && q.g.clock-b.requestedAt > uint64(q.g.host.cfg.ElectionTicks) {
		q.retry()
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
