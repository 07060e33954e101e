// Package raftgroup runs all raft groups of a node: thousands of RawNodes on a few
// workers, over one storage engine and one transport. No group has a goroutine or a timer of its own. A worker runs the
// groups that have something to do in rounds, and gives each of them a turn.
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
// # Reading order
//
// Run the example first: go run ./docs/examples/multiraft drives 1,000 groups on three hosts. Then read Host, Group and
// Machine, and these seven subjects. Each has one file, which begins with its explanation, and a transcript in testdata
// that shows every message.
//
//	subject      file          explained at           transcript      what it solves
//	a round      round.go      round                  round.txt       many groups share one batch and one sync
//	sleep        sleep.go      sleepState             sleep.txt       idle groups get no ticks and send nothing
//	a roll call  read.go       reads                  roll_call.txt   one round trip confirms all leaders of a node
//	a failover   failover.go   suspicion              failover.txt    nodes detect a failure once for all groups
//	a split      split.go      splitChild             split.txt       a group is created without moving data
//	a merge      merge.go      Host.releaseAbsorbed   merge.txt       a group ends, and leaves its data to another
//	a snapshot   snapshot.go   snapshotDelivery       snapshot.txt    a follower catches up without the log
//
// For example, go doc -u ./raftgroup sleepState prints the second one. The other files can be read as they are needed:
//
//   - support.go, lease.go: nodes support each other, followers promise not to vote meanwhile, and so leaders get
//     leases. Sleep, roll calls and failover all rest on this.
//   - mailbox.go, propose.go, entry.go, apply.go: an operation's way through a group. All operations that wait share
//     the next entry, or the next few if they exceed 1 MiB, and later ones wait until these are committed. Large
//     entries are compressed. Followers apply several entries at once, and a slow entry gets a dry run on a pool.
//   - steady.go, journal.go: while many groups are awake, they get ticks only at deadlines, appends replace their
//     heartbeats, and the entries of a batch share one record, as do its applied indexes.
//   - transfer.go, step_down.go: a leader hands over, or gives up because it cannot serve.
//   - membership.go, replicas.go, removal.go: replicas are added, replaced and erased.
//   - log.go, snapshot_limits.go: how long the log waits for an absent member, and what snapshots may cost.
//   - message.go, send.go, receive.go, transport.go: bytes between nodes.
//   - raftnode.go, stop.go, forgotten.go: raft panics, a replica fails, or a store has lost what it had synced.
//
// # Terms
//
//   - A shard is a range of keys, or span, with one raft group. Its descriptor lists the span and the replicas.
//   - The meta shard holds the cluster's own records, and allocates the revisions that order the writes of all shards.
//   - A node's incarnation grows with each start of its process. A tick is 100 ms.
//   - A view is a snapshot of the engine. A state is published when goroutines other than the group's worker can see
//     it.
//   - An epoch is an uninterrupted period in which one node supports another (support.go). shard.Epoch is something
//     else: the version of a descriptor.
//   - On a host with many groups awake, a group is steady if it is a leader with support, or a follower whose promise
//     is in force. A steady group is ticked only at its deadlines (steady.go).
//   - An orphan is a frozen replica of an absorbed shard that the node's replica of the left shard will never take over
//     (merge.go).
//
// # Invariants
//
//   - A vote or an acknowledgement leaves the node only after a sync that began when all
//     earlier writes of its group had been committed (round.go).
//   - An entry's append is in the WAL before its apply. Data and applied index are applied in
//     one batch (apply.go).
//   - A worker applies an entry that may take long only after a dry run has done its long reads (apply.go).
//   - A replica's records are written on its own group's turn only. The exceptions hold neither term nor vote: the
//     first state of a split's child (split.go), the tombstone of an absorbed replica (merge.go), a snapshot that is
//     ingested while the group is parked (snapshot.go), and what its worker moves out of the journal between rounds
//     (journal.go).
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
//     Term and vote are durable no later than the installed snapshot.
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
// # Packages
//
//	transport       carries raft messages and snapshots between nodes
//	rollcall        confirms a node's leaders without a clock
//	raftgrouptest   helps the tests of packages that use raft groups
package raftgroup
