package raftgroup

import (
	"fmt"

	"go.etcd.io/raft/v3/raftpb"
)

// A snapshot that raft has accepted is installed before anything else of the same
// MsgStorageAppend.
//
// A small one, below 256 KiB, is committed at once, as a batch of its own that has term and vote
// too. The round's sync, which the responses wait for, covers it. An ingest would cost several
// syncs and a version edit, and a cluster of a thousand small shards would pay for two thousand
// of them while it forms.
//
// A large one is ingested, and an ingest is not in the order of the WAL. So the group is parked:
//
//	turn          stage term and vote; park
//	sync is done  submit the ingest to its own queue
//	ingest ends   put the result into the mailbox, and the group into the run queue
//	next turn     take over the installed state; send the responses
//
// Nothing later of the group is stepped or appended in between.

// ingestedSnapshot is the end of a large installation.
type ingestedSnapshot struct {
	snapshot *receivedSnapshot
	err      error
}

// parked reports whether a large snapshot is being installed. A small one is installed within the
// call that accepts it.
func (s *incomingSnapshot) parked() bool { return s.installing != nil }

// stageInstall installs a small snapshot, or parks the group for a large one.
func (s *incomingSnapshot) stageInstall(r *round, m *raftpb.Message) {
	g, accepted := s.g, s.offered
	if accepted == nil || m.Snapshot.Metadata.GetIndex() != accepted.state.Applied {
		panic(fmt.Sprintf("raftgroup: shard %d installs a snapshot at %d that was not received", g.shard, m.Snapshot.Metadata.GetIndex()))
	}
	s.offered, s.installing = nil, accepted
	g.dropCommitted()
	g.machine.InstallBegin()
	if err := g.worker.journal.Leave(g.log); err != nil {
		s.fail(err)
		return
	}
	old, ok, err := g.host.engine.ReplicaState(g.shard)
	if err == nil && ok {
		accepted.oldSpan = old.Descriptor.Span
		accepted.absorbed, err = accepted.data.AbsorbRight(&old.Descriptor)
	}
	if err == nil && accepted.data.Small() {
		err = s.installSmall(m)
	}
	switch {
	case err != nil:
		s.fail(err)
	case accepted.data.Small():
		s.takeOver()
		g.markUnsynced(r)
	default:
		g.stageHardState(r, m)
		g.markUnsynced(r)
		accepted.responses = m.Responses
		r.waiters = append(r.waiters, syncWaiter{group: g, snapshot: accepted})
	}
}

func (s *incomingSnapshot) installSmall(m *raftpb.Message) error {
	g := s.g
	b := g.host.engine.NewBatch()
	if err := s.installing.data.StageInstall(b, s.installing.oldSpan); err != nil {
		b.Close()
		return err
	}
	if hs, changed := g.changedHardState(m); changed {
		g.log.SetHardState(b, hs)
	}
	return g.host.engine.Commit(b)
}

// fail stops the replica, which abandons the installation.
func (s *incomingSnapshot) fail(err error) { s.g.fail(fmt.Errorf("install snapshot: %w", err)) }

// ingest installs a large snapshot. It runs on the host's ingest queue.
func (s *incomingSnapshot) ingest(r *receivedSnapshot) {
	g, h := s.g, s.g.host
	h.ingesting.RLock()
	defer h.ingesting.RUnlock()
	if h.closed.Load() {
		return // Group.shutDown discards the snapshot
	}
	err := r.data.Install(r.oldSpan)
	g.mailbox.mu.Lock()
	if g.mailbox.closed != nil {
		g.mailbox.mu.Unlock()
		return
	}
	g.mailbox.ingested = &ingestedSnapshot{snapshot: r, err: err}
	g.mailbox.mu.Unlock()
	// The group has stayed marked as queued while it was parked, so nothing else could put it back
	// into the run queue.
	g.worker.enqueue(g)
}

// finishIngest is called on the first turn after the ingest.
func (s *incomingSnapshot) finishIngest(i *ingestedSnapshot) {
	if i.err != nil {
		s.fail(i.err)
		return
	}
	s.takeOver()
	w := syncWaiter{group: s.g, instance: s.g.raft.instance, responses: i.snapshot.responses}
	w.release()
}

// takeOver makes the installed state the group's.
func (s *incomingSnapshot) takeOver() {
	g, r := s.g, s.installing
	s.installing = nil
	g.log.Reset(r.state.Applied, r.state.AppliedTerm)
	g.applied = Position{Index: r.state.Applied, Term: r.state.AppliedTerm}
	state := r.state
	g.machine.InstallEnd(&state)
	g.host.releaseAbsorbed(r.absorbed)
	g.loadMembers()
	g.proposals.resolveInstalled()
	s.close(r)
	g.host.stats.snapshotsInstalled.Add(1)
	g.host.markInitialized(g)
}

// abandonInstall discards the snapshot that is being installed, if any, when the group stops.
func (s *incomingSnapshot) abandonInstall() {
	if r := s.installing; r != nil {
		s.installing = nil
		s.g.machine.InstallEnd(nil)
		s.discard(r)
	}
}
