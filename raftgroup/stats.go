package raftgroup

import (
	"sync/atomic"
	"time"
)

// HostStats are counters since the host was created, except where they say otherwise.
type HostStats struct {
	Rounds, GroupsInRounds, SyncedRounds, Entries, Operations, Messages, MessagesDropped, ReadIndexes, Reads uint64

	Readies uint64 // taken from all groups
	Ticks   uint64 // turns in which a group took ticks
	// Elections counts those that replicas of this host called because they heard no leader.
	// Transfers of leadership do not count.
	Elections uint64
	// Resignations counts how often this node has given up its leaders because its answers came late.
	Resignations uint64
	// Sleeps counts how often groups have fallen asleep, Asleep those that sleep now.
	Sleeps uint64
	Asleep int64

	SnapshotsSent      uint64
	SnapshotsFailed    uint64 // to be sent
	SnapshotsInstalled uint64
	SnapshotsDiscarded uint64 // received whole or in part, and not installed
	SnapshotsOut       int64  // waiting or being sent now
	SnapshotsIn        int64  // being received or installed now

	ReplicasRemoved  uint64 // from this node
	RemovalNotices   uint64 // sent to replicas of other nodes
	RemovalInquiries uint64 // sent by replicas of this node that knew no leader
	ChildrenCreated  uint64 // replicas that splits have created

	ProposalBytes, IncomingBytes, JournalBytes int64 // in use now
}

type hostCounters struct {
	rounds, groupsInRounds, syncedRounds, entries, operations          atomic.Uint64
	messages, messagesDropped, readIndexes, reads, readies, elections  atomic.Uint64
	sleeps, resignations, ticks                                        atomic.Uint64
	snapshotsSent, snapshotsFailed                                     atomic.Uint64
	snapshotsInstalled, snapshotsDiscarded                             atomic.Uint64
	replicasRemoved, removalNotices, removalInquiries, childrenCreated atomic.Uint64
}

// Stats returns the host's counters. Operations/Entries is the number of operations that share an
// entry, and GroupsInRounds/Rounds that of groups that share a round.
func (h *Host) Stats() HostStats {
	c := &h.stats
	return HostStats{
		Rounds: c.rounds.Load(), GroupsInRounds: c.groupsInRounds.Load(), SyncedRounds: c.syncedRounds.Load(),
		Entries: c.entries.Load(), Operations: c.operations.Load(),
		Messages: c.messages.Load(), MessagesDropped: c.messagesDropped.Load(),
		ReadIndexes: c.readIndexes.Load(), Reads: c.reads.Load(), Readies: c.readies.Load(), Elections: c.elections.Load(), Sleeps: c.sleeps.Load(), Asleep: h.sleepers.count(),
		SnapshotsSent: c.snapshotsSent.Load(), SnapshotsFailed: c.snapshotsFailed.Load(),
		SnapshotsInstalled: c.snapshotsInstalled.Load(), SnapshotsDiscarded: c.snapshotsDiscarded.Load(),
		SnapshotsOut: h.snapshotsOut.Load(), SnapshotsIn: h.snapshotsIn.Load(),
		ReplicasRemoved: c.replicasRemoved.Load(), RemovalNotices: c.removalNotices.Load(),
		RemovalInquiries: c.removalInquiries.Load(), ChildrenCreated: c.childrenCreated.Load(),
		Ticks:         c.ticks.Load(),
		Resignations:  c.resignations.Load(),
		ProposalBytes: h.proposalBytes.Load(), IncomingBytes: h.incomingBytes.Load(), JournalBytes: h.journalBytes(),
	}
}

// WorkersBusy returns for how long each worker has run rounds. Unlike Stats it visits no group.
func (h *Host) WorkersBusy() []time.Duration {
	busy := make([]time.Duration, len(h.workers))
	for i, w := range h.workers {
		busy[i] = time.Duration(w.busy.Load())
	}
	return busy
}
