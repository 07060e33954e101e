package raftgroup

import (
	"slices"
	"time"

	"github.com/kiloraft/kiloraft/raftgroup/rollcall"
	"github.com/kiloraft/kiloraft/shard"
)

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

// receivedFrom is rollcall.Config.Received.
func (s *nodeSupport) receivedFrom(node shard.NodeID) (epoch uint64, delay time.Duration) {
	s.mu.Lock()
	r := s.received[node]
	s.mu.Unlock()
	if s.latest() >= r.until {
		return 0, 0
	}
	return r.epoch, r.delay.value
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
