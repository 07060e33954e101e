package raftgroup

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// takeReady takes one Ready, if there is one: it sends the messages that may leave at once,
// and stages the rest for the round.
func (g *Group) takeReady(r *round) {
	g.raft.publishTerm()
	if g.stopIfBroken() || !g.raft.HasReady() {
		return
	}
	g.host.stats.readies.Add(1)
	rd := g.raft.Ready()
	if g.stopIfBroken() {
		return
	}
	commit := g.raft.BasicStatus().Commit
	advanced := commit > g.raft.commit
	g.raft.commit = commit
	if last := len(rd.Messages) - 1; len(rd.CommittedEntries) > 0 { // the last message has them
		g.raft.applyResponse = rd.Messages[last].Responses[0]
		g.addCommitted(rd.CommittedEntries)
		rd.Messages = rd.Messages[:last]
	}
	canWait := advanced && !g.committed.urgent
	for i, m := range rd.Messages {
		switch m.GetType() {
		case raftpb.MsgStorageAppend:
			if g.stageAppend(r, m); g.stopped != nil {
				return
			}
		case raftpb.MsgSnap:
			g.outgoingSnapshots.send(m)
		default:
			if superseded(m, rd.Messages[i+1:]) || canWait && g.commitCanWait(m) {
				continue
			}
			g.tellCommitted(m)
			g.tellHeld(m)
			g.noteLeading(m)
			// A leader's appends leave before its own sync. What must follow a sync is not here
			// but among the responses of MsgStorageAppend.
			if !g.send(m, g.promise.promisedIn(m)) && m.GetType() == raftpb.MsgApp {
				g.raft.ReportUnreachable(m.GetTo())
			}
		}
	}
	for _, s := range rd.ReadStates {
		g.reads.indexed(s)
	}
}

// superseded reports whether m is an append without entries, which only carries a commit
// index, and a later message of the same Ready carries that too. An empty append changes
// nothing of what raft assumes about the follower, so the later one starts at the same index.
// Leaving m out saves a busy group a second message and its answer per entry and follower.
func superseded(m *raftpb.Message, later []*raftpb.Message) bool {
	if m.GetType() != raftpb.MsgApp || len(m.Entries) > 0 {
		return false
	}
	for i := range later {
		if l := later[i]; l.GetType() == raftpb.MsgApp && l.GetTo() == m.GetTo() && l.GetTerm() == m.GetTerm() && l.GetIndex() == m.GetIndex() && l.GetCommit() >= m.GetCommit() {
			return true
		}
	}
	return false
}

// commitCanWait reports whether m may be left out because it only carries a new commit index. The
// next entry carries that too, or the next heartbeat if there is none. Followers let committed
// entries wait anyway (defer_apply.go), except for urgent ones: then the caller sends m.
//
// Two more kinds of empty appends must be sent:
//   - a probe: raft waits for the answer;
//   - one to a follower that owes so many answers that raft holds entries back from it: the
//     next entry does not go there, and if all those appends were lost nothing else shows it.
//
// And so must one without a new commit index. By its refusal raft learns that an earlier append
// was lost, and the next proposals may be waiting for that very append.
func (g *Group) commitCanWait(m *raftpb.Message) bool {
	if m.GetType() != raftpb.MsgApp || len(m.Entries) > 0 {
		return false
	}
	pr := g.raft.progress(shard.ReplicaID(m.GetTo()))
	return pr.State == tracker.StateReplicate && !pr.MsgAppFlowPaused
}

// stageAppend stages what a MsgStorageAppend writes. commitAppends decides when its responses
// leave.
func (g *Group) stageAppend(r *round, m *raftpb.Message) {
	if m.Snapshot != nil {
		if g.incomingSnapshot.stageInstall(r, m); g.stopped != nil {
			return
		}
	}
	g.stageHardState(r, m)
	if len(m.Entries) > 0 {
		if g.incomingSnapshot.parked() {
			panic("raftgroup: entries appended together with a large snapshot")
		}
		g.proposals.checkPositions(m.Entries)
		g.appendEntries(r, m.Entries)
		if slices.ContainsFunc(m.Entries, func(e *raftpb.Entry) bool { return e.GetType() == raftpb.EntryConfChangeV2 }) {
			// The leader that proposed this change had applied the one before it, and the message
			// says that the earlier one is committed. That must be durable too. A replica that
			// has both after a crash, and does not know that the first is committed, would
			// campaign among the voters of the configuration before both.
			hs := g.raft.hardState
			hs.Commit = g.raft.BasicStatus().Commit
			g.log.SetHardState(r.appendBatch(), hs)
		}
	}
	g.stepWritten(m)
	g.dropSuppliedAnswer(m)
	if len(m.Entries) > 0 {
		g.commitAwaited() // the reader may have been faster than the entry
	}
	for i := range m.Responses {
		g.tellCommitted(m.Responses[i])
	}
	if len(m.Responses) > 0 && !g.incomingSnapshot.parked() {
		r.waiters = append(r.waiters, syncWaiter{group: g, instance: g.raft.instance, responses: m.Responses, promise: g.promise})
	}
}

// changedHardState records the term and vote of a MsgStorageAppend, and reports whether they have
// to be saved.
//
// A new commit index alone is not worth a write: after a restart it is known from the applied
// index, or from the next leader. So the saved commit index exceeds the applied one only where
// a membership change is appended (stageAppend). In particular it never refers to a snapshot
// that is not installed yet.
func (g *Group) changedHardState(m *raftpb.Message) (hs storage.HardState, changed bool) {
	hs = storage.HardState{Term: m.GetTerm(), Vote: m.GetVote(), Commit: m.GetCommit()}
	if hs == (storage.HardState{}) || hs.Term == g.raft.hardState.Term && hs.Vote == g.raft.hardState.Vote {
		return hs, false
	}
	hs.Commit = g.applied.Index
	g.raft.hardState = hs
	return hs, true
}

func (g *Group) stageHardState(r *round, m *raftpb.Message) {
	if hs, changed := g.changedHardState(m); changed {
		g.log.SetHardState(r.appendBatch(), hs)
		g.markUnsynced(r)
	}
}

// markUnsynced notes that the group has staged a write that must be durable before any later
// response of the group.
func (g *Group) markUnsynced(r *round) {
	g.syncs.unsynced = true
	if n := len(r.writers); n == 0 || r.writers[n-1] != g {
		r.writers = append(r.writers, g)
	}
}

// send passes m to the transport, and reports whether it was accepted. promised is the epoch of the
// promise that goes with m, or 0. Only responses may be sent outside the group's turn.
func (g *Group) send(m *raftpb.Message, promised uint64) bool {
	node := g.replicas.nodeOf(shard.ReplicaID(m.GetTo()))
	var startKey []byte
	if m.GetType() == raftpb.MsgApp {
		startKey = g.probeKey()
	}
	if node == 0 || g.withholds(m) || !g.host.sendMessage(node, g.shard, startKey, m, promised) {
		g.host.stats.messagesDropped.Add(1)
		return false
	}
	g.host.stats.messages.Add(1)
	return true
}
