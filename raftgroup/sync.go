package raftgroup

import (
	"sync"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kiloraft/kiloraft/shard"
)

// raft's responses to MsgStorageAppend are votes, acknowledgements of appends, and raft's
// message to itself that a write is durable.
//
// In the simple case a response belongs to a write of the same round. The round requests a
// sync, and the response leaves when that is done.
//
// But a response may have no write of its own. A repeated vote request is answered from
// memory; if its answer left at once, it could overtake the sync of the first vote. And a
// term that was learned from a heartbeat is written in a round that needs no sync.
//
// So the rule is: a response waits for a sync that was requested after all earlier term, vote
// and entry writes of its group were committed. Each group knows in syncState which one that is:
//
//	writes since the last request     the response needs a new sync, perhaps of an empty
//	                                  batch: it covers everything that was committed before
//	none, and the sync is in flight   the response joins it
//	none, and the sync is done        the response leaves at once

// syncState is what a group knows of its writes of term, vote and entries.
type syncState struct {
	unsynced bool         // some were staged, and no sync was requested since
	last     *syncRequest // the last sync requested after such writes; nil if there were none
}

// stepWritten tells raft at once that the entries of m are in the log, without a wait for the sync.
// It takes this response out of m; the others wait.
//
// raft asks that it is told after the sync, because it hands out an entry to apply from then on. A
// crash that keeps the effects of an entry must keep the entry. With a log and a state of their own
// files, only a sync would guarantee that. Here both are in one WAL, the entry before its effects,
// and a crash keeps a prefix of that. What a quorum has committed may be applied, whether this
// replica's copy is durable or not: the copy is not counted before it is acknowledged, and
// acknowledgements wait for the sync, also a leader's own.
//
// So a follower needs no further turn for an entry, and a leader with a slow disk does not delay
// what its followers have committed.
//
// A small snapshot is in the WAL, too, and raft must be told of it at once. Otherwise raft would take the snapshot for
// the end of the log as soon as later entries are written, and vote for a candidate that lacks these. The response for
// a large snapshot is in the mailbox before any later entry is written, and the next turn steps it first.
func (g *Group) stepWritten(m *raftpb.Message) {
	last := len(m.Responses) - 1
	if last < 0 || m.Responses[last].GetType() != raftpb.MsgStorageAppendResp || g.incomingSnapshot.parked() {
		return
	}
	_ = g.raft.Step(m.Responses[last])
	m.Responses = m.Responses[:last]
}

// syncWaiter is what waits for a sync: the responses of one MsgStorageAppend, or a large
// snapshot that may be installed then.
type syncWaiter struct {
	group     *Group
	instance  uint64 // of the group's RawNode
	responses []*raftpb.Message
	promise   promise // of the group when the responses were made
	snapshot  *receivedSnapshot
}

// syncRequest is one sync that was requested from the engine.
type syncRequest struct {
	host *Host

	mu      sync.Mutex // guards what follows
	done    bool
	waiters []syncWaiter
}

// join adds w to a sync that is in flight. It returns false if the sync is done.
func (s *syncRequest) join(w syncWaiter) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.done {
		return false
	}
	s.waiters = append(s.waiters, w)
	return true
}

// finish is the engine's callback.
func (s *syncRequest) finish() {
	s.mu.Lock()
	s.done = true
	waiters := s.waiters
	s.waiters = nil
	s.mu.Unlock()
	if s.host.closed.Load() {
		return
	}
	for i := range waiters {
		waiters[i].release()
	}
}

// release sends the responses, or submits the installation of the snapshot. Responses that the
// replica addresses to itself go through its mailbox. It is safe outside the group's turn.
func (w *syncWaiter) release() {
	g := w.group
	if s := w.snapshot; s != nil {
		g.host.ingestQueue.Submit(func() { g.incomingSnapshot.ingest(s) })
		return
	}
	if g.removal.erased.Load() {
		return // a removed replica sends nothing more
	}
	for i := range w.responses {
		if shard.ReplicaID(w.responses[i].GetTo()) == g.replica {
			g.pushStorageResponse(w.instance, w.responses[i])
		} else {
			g.send(w.responses[i], w.promise.promisedIn(w.responses[i]))
		}
	}
}

// commitAppends commits the round's append batch, requests a sync if a response needs one, and
// releases the responses that need none. It returns false if the engine has failed.
func (r *round) commitAppends() bool {
	var next *syncRequest
	for _, w := range r.waiters {
		switch s := &w.group.syncs; {
		case s.unsynced:
			if next == nil {
				next = &syncRequest{host: r.worker.host, waiters: make([]syncWaiter, 0, len(r.waiters))}
			}
			next.waiters = append(next.waiters, w)
		case s.last == nil || !s.last.join(w):
			w.release()
		}
	}
	ok := true
	if next != nil {
		// The sync covers everything that was committed before it, by other rounds too. Groups
		// without a response or a write in this round keep what they know.
		for _, g := range r.writers {
			g.syncs = syncState{last: next}
		}
		for i := range next.waiters {
			next.waiters[i].group.syncs = syncState{last: next}
		}
		r.worker.host.stats.syncedRounds.Add(1)
		ok = r.worker.host.engine.CommitSync(r.appendBatch(), r.worker.lane, next.finish) == nil
	} else if r.appends != nil {
		ok = r.worker.host.engine.Commit(r.appends) == nil
	}
	r.appends = nil
	clear(r.waiters)
	clear(r.writers)
	r.waiters, r.writers = r.waiters[:0], r.writers[:0]
	return ok
}
