// Package raftgroup runs all raft groups of a node: thousands of RawNodes on a few
// workers, over one storage engine and one transport.
//
// # Use
//
//	host, err := raftgroup.NewHost(raftgroup.Config{
//		Node: node, Incarnation: incarnation, Env: env, Engine: engine, Transport: transport,
//		NewMachine: newMachine, // the state machine of one replica
//		…                       // what the host asks and tells the rest of the node
//	})
//	err = host.Load() // starts every replica that the store has
//
//	group, found := host.Group(id)
//	err = group.Propose(&raftgroup.Proposal{Body: operation, Term: term, Done: done})
//	err = group.Read(request) // answered through Machine.Confirmed
//
// The caller's duties:
//
//  1. Provide a Machine for each replica. machine.go says when each method is called.
//  2. Provide a Transport, and hand the frames and snapshots that arrive to the Host, which
//     is its Receiver.
//  3. Never block in a callback. Callbacks run on a group's turn, and all groups of the
//     worker wait for them.
//  4. Close the transport before the host, and the host before the engine.
//
// # Rounds and turns
//
// Each group belongs to one worker, and each worker has a queue of groups that have
// something to do. A round takes up to 64 of them:
//
//	for each group: its turn       pass its mail to raft, take one Ready, send messages
//	commit one append batch        log entries, terms and votes of all groups; the worker
//	                               does not wait for the sync, acknowledgements do
//	commit one apply batch         committed entries of all groups, with their applied indexes;
//	                               those of followers wait a little, and are applied together
//	for each group: report         leadership, confirmed reads, status
//
// round.go explains why the order is safe. No group has a goroutine or a timer of its own:
// one timer per host puts a tick into the mailbox of each group that is awake. A group without work
// sleeps, and costs nothing (sleep.go). A host whose groups all sleep has no ticks. While many groups are
// awake, those that hold no election get ticks only at deadlines, and appends replace their heartbeats (steady.go).
//
// # Other mechanisms
//
//   - Proposals (propose.go): all operations that wait in a group share the next entry, or
//     the next few if they exceed 1 MiB. These are proposed together, and the next ones only
//     when they are committed. Large entries are compressed (entry.go).
//   - Dry runs (apply.go): an entry that reads a range or many keys is first applied to a copy of the machine, on a
//     pool. Later entries wait for that, but the group takes its turns.
//   - Leases: nodes support each other (support.go), so replicas can promise to vote for nobody
//     but their leader (lease.go), and a leader knows when no other can be elected (lease.go).
//     The lease is much shorter than the support (support.go). So a node that is gone loses its support early
//     (failover.go), and its followers elect at once (failover.go). A long election timeout delays that,
//     for all nodes or only for the meta shard's leader (failover.go).
//     A node whose answers keep coming late gives up its leaders, unless those of all nodes do (step_down.go).
//   - The journal (journal.go): while many groups are awake, the entries of an append batch share one record,
//     and so do the applied indexes of an apply batch.
//   - Reads (read.go): the reads of all groups share one roll call, which asks whether the promises are in force
//     (read.go). If it fails, all reads that wait in a group share one ReadIndex.
//   - Membership (membership.go): one learner is added or removed at a time, or one joint
//     configuration entered or left. If a joint configuration is not left in time, the
//     shard's leader leaves it (membership.go).
//   - Removal (removal.go): the leader that applies a removal notifies the replica.
//     A replica that missed the notice inquires (removal.go).
//   - Splits (split.go): each node creates its replica of the child when it applies the
//     split. No data moves and no snapshot is sent.
//   - Merges (merge.go): each node gives the data of its frozen replica of the right shard to its replica of the
//     left one when that applies the merge, or installs a snapshot from after it.
//   - Snapshots (snapshot.go, snapshot.go, snapshot.go): the content is
//     read when the transport is ready to send it. Large ones are ingested on a queue of
//     their own while the group is parked. Those to learners may yield to clients (snapshot_limits.go).
//     One that cannot fit on the receiver's disk is refused before it is sent (snapshot_limits.go). The leader keeps
//     the log for a receiver up to 256 MiB plus twice the bytes sent, as far as its disk allows (log.go).
//   - Long logs (log.go, log.go): all replicas keep what an absent member lacks, up to a quarter of the
//     shard's size and within a budget of the host. The member gets it in a bounded window.
//
// # Invariants
//
//   - A vote or an acknowledgement leaves the node only after a sync that began when all
//     earlier writes of its group had been committed (round.go).
//   - An entry's append is in the WAL before its apply. Data and applied index are applied in
//     one batch (apply.go).
//   - A worker applies an entry that may take long only after a dry run has done its long reads (apply.go).
//   - A replica's records are written on its own group's turn only. The exceptions hold neither term nor vote: the
//     first state of a split's child (split.go), the tombstone of an absorbed replica (merge.go), and what its
//     worker moves out of the journal between rounds (journal.go).
//   - A read is confirmed by a roll call, or by a ReadIndex that was requested after it arrived, and only
//     while this replica leads and has applied an entry of its term (read.go). A lease confirms it only if the read or
//     the node trusts the clock.
//   - Sleep never confirms a read: raft gets no context of a heartbeat that it has not made (sleep.go).
//   - A message or an entry that raft has got never changes (message.go).
//   - While a leader has a lease, no leader of a later term is elected. This relies on clocks that run
//     at most 8 % fast or slow, and on nothing else about time (support.go). Neither a refused connection nor
//     the election timeout shortens a lease that was granted (failover.go).
//   - A voter is demoted by a joint change before it is removed (membership.go).
//   - Candidates and voters tell each other what is committed, so that no failure leaves a majority
//     that disagrees about the configuration (membership.go).
//   - A replica is removed only on evidence that stays true forever. Its replica tombstone keeps
//     delayed messages from creating it again without its votes (removal.go).
//   - Index, term, configuration and data of a snapshot are read from one view of the engine.
//     Term and vote are durable before the snapshot is installed.
//   - Every MsgSnap of raft ends in a report to raft.
//   - After a failed write to the engine no group makes another step.
//   - A panic of raft stops one replica, and nothing else. A log that raft refuses makes Load fail (raftnode.go).
//   - A store that is found to lack an acknowledged entry votes and acknowledges no more (forgotten.go).
//
// # Limits
//
// Bytes of proposals, of incoming messages and of one apply batch have node-wide budgets.
// Past them proposals fail with shard.ErrBusy, and messages are dropped and counted: raft
// repeats them. config.go has all other bounds.
//
// The package decodes no command: an operation is a byte slice, and a Result's revision only passes through. Of keys it knows
// the spans of descriptors, which splits divide, merges join and snapshots replace.
//
// # Reading order
//
//   - group.go, host.go, machine.go: the types
//   - round.go, host.go, mailbox.go, round.go, round.go, round.go, apply.go, apply.go: a round
//   - propose.go, entry.go, read.go, read.go: writes and reads of clients
//   - support.go, lease.go, lease.go, sleep.go, sleep.go, steady.go, steady.go: why most groups send
//     nothing
//   - support.go, failover.go, failover.go, failover.go, step_down.go: failover
//   - read.go: how an idle leader is confirmed without a turn
//   - replicas.go, membership.go, membership.go, membership.go, replicas.go, transfer.go,
//     removal.go, removal.go, split.go, merge.go: what placement asks for
//   - snapshot.go, snapshot.go, snapshot.go, log.go, send.go: followers
//     that lag behind
//   - message.go, send.go, receive.go: bytes between nodes
//
// # Number of workers
//
// By default a host runs about one worker for every four cores, because more workers make each batch smaller. With 2 ms
// syncs and GOMAXPROCS of 8 or 16, doubling the workers uses 6 to 10% more CPU and lowers throughput by 4 to 5%.
//
// # Log retention hints
//
// An append uses raft's RejectHint field to carry the index up to which all replicas have the log. Heartbeats
// carry the index too, and 0 means unknown. This tells the followers of an idle shard when they may truncate a long log
// (log.go). Since cluster version 15, the header of a large snapshot has its size in that field, and 0 means
// unknown (snapshot_limits.go).
//
// # Terms
//
//   - On a host with many groups awake, a group is steady if it is a leader with support, or a follower whose promise
//     is in force. A steady group is ticked only at its deadlines (steady.go).
//   - An orphan is a frozen replica of an absorbed shard that the node's replica of the left shard will never take over
//     (merge.go).
//
// # Packages
//
//	transport       carries raft messages and snapshots between nodes
//	rollcall        confirms a node's leaders without a clock
//	raftgrouptest   helps the tests of packages that use raft groups
package raftgroup
