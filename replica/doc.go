// Package replica serves the requests for a node's shards. A [Replica] is one shard's replica on
// this node: it joins a raft group to a state machine. The [Store] holds all replicas of the
// node.
//
// # Use
//
// Make one Store per node, give its NewMachine, ReserveSpan, Pinned and Covers to the raft host, and
// close it when done. Open a [Stream] for each client stream, and call its Execute for each
// request:
//
//	store := replica.NewStore(replica.Config{ … })
//	host, err := raftgroup.NewHost(raftgroup.Config{NewMachine: store.NewMachine, … })
//	stream, err := store.OpenUserStream(session, number, caller)
//	stream.Execute(request, func(response shard.Response) { … })
//
// Nothing blocks: replies and the callbacks of Config run on the steps of raft groups, and must
// not block either. A response's slices are valid only during the reply.
//
// A Replica, which Store.Replica finds, reports State, Leadership, Load, Estimate,
// SplitSuggestion and LastCheck. Placement changes it by ChangeMembership and Split.
//
// # A write
//
// In the order of its steps:
//
//	execute.go:        Store.execute             decode the command
//	permit.go:         Store.permit              check a client's command against its user's rights
//	execute.go:        Store.admit               check leader, epoch, term and span
//	execute.go:        Replica.serve             choose the code for the command's kind
//	write.go:          Store.write               check disks (full_disk.go), take the budget, register on the stream
//	updates.go:        write.checkUpdates        only where space is short: refuse the puts that are no updates
//	write_pipeline.go: revisionAllocator.add     wait for the next batch of writes
//	write_pipeline.go: revisionAllocator.advance allocate revisions, check leases, read the keys
//	write.go:          write.propose             propose, in the attempt's term only
//	state_machine.go:  stateMachine.Apply        on every replica, once a quorum has the entry
//	write.go:          write.done, write.finish  answer
//
// # A read
//
//	read.go:          Store.read                ask the raft group to confirm the leader
//	read.go:          stateMachine.Confirmed    the replica still led, and has applied enough
//	read_queue.go:    readQueue.begin           look in the row cache
//	lookup_queue.go:  lookupQueue.step          open one view for the others; more steps if the disk is slow
//	read.go:          read.serve                read, check that the view was valid, answer
//
// The last check is a seqlock (seqlock.go). If the descriptor changed or a snapshot was installed
// since before the view was opened, the read is repeated.
//
// # A read at a revision
//
// Revisions strictly increase along a shard's log. So a replica whose last revision is not below R has everything that
// can be read at R, and serves the read without asking other replicas, whether it leads or not. If its last revision is
// below R, the leader waits for its own writes that may have a revision up to R, and then serves the read like one of
// the latest state. A follower serves it if its leader has closed it up to R. A read for the nearest replica waits for
// that, and any other gets a NotLeaderError. No read writes to the log.
//
// The first page of a scan of the latest state returns a revision that has its state, and the client reads later pages
// at it. For a scan over several shards the client asks for the newest revision first, and reads all of them at it.
//
// # Reading order
//
// Each file has one subject. Where a declaration is named, its comment explains the subject, so that
// `go doc -u ./replica revisionAllocator` prints the explanation. Follow the two paths above first, and then read:
//
//	write_pipeline.go    revisionAllocator    how writes share allocations, and why revisions are in real-time order
//	stream.go            Stream               why a repeated write takes effect once
//	read_at_revision.go                       how a leader knows that it has all writes up to a revision
//	internal/closed                           how followers learn that; closed_revision.go joins it to this package
//	watch.go             feedSource           how a watch learns it
//	transaction.go       transaction          a batch over several shards; resolve.go ends its parts
//	blocked.go           blockedQueue         who waits for a transaction, without deadlock or starvation
//	split.go                                  how a shard is split
//	merge.go             mergeRun             how two shards become one
//
// The other subjects can be read in any order. These make writes faster:
//
//	arrival.go           write.arrive         confirms the oracle without a round trip
//	previous.go          previousReader       lets only the leader read what a write replaces
//	screen.go            write.screen         keeps batches whose compares fail out of the log
//	validate.go          validation           spares a transaction the entries in shards that it only reads
//	contention.go        transaction.recheck  lets the losers of a race hold no keys
//	shared_counters.go                        lets transactions that only add hold a counter together
//	key_reservation.go                        lets a client's slow transaction reserve the keys of its conflicts
//
// These serve further kinds of requests:
//
//	local_read.go        LocalReader          stale reads, and other reads of a node's own replicas
//	evaluate.go                               a batch that only reads, at one revision and without locks
//	count.go             read.count           counts keys by an index
//	watch_start.go       read.confirmLatest   keeps a write from falling between a watch and a read
//	put_leases.go                             puts with leases; find_leased.go finds the keys of a lease that ends
//	sweep.go                                  a large delete, which removes any number of keys at one revision
//	restore.go                                a shard that takes rows with their revisions, and serves nothing else
//	standby.go                                a shard that follows another cluster
//
// These protect the node:
//
//	permit.go            Store.permit         rights; policy.go checks a write again after a change of them
//	backlog.go           waitOutcome          serves waiting requests fairly, and drops those whose callers have left
//	range_width.go       write.checkWidth     bounds the ranges of a write
//	full_disk.go         DiskGuard            keeps leaders from filling a disk up
//	maintenance.go                            joins the background work of package internal/maintenance to this one
//
// # Invariants
//
//   - A client's command is checked against its user's rights before anything is read. A kind without a rule needs root.
//   - A client never supersedes the open stream of a node, and a user only its own, unless it is root (stream.go).
//   - A write is proposed in the term that its attempt is meant for, or never. Apply refuses a
//     revision that is not above the shard's last one, and an epoch that is not current, alike on
//     every replica.
//   - No attempt of an operation enters a log after a later attempt: the newest stream of a
//     session cancels the writes that wait on its older ones (stream.go). A write that may have
//     been proposed is never repeated here.
//   - A read of the latest state is served only after its group has confirmed it, and only from a
//     view that belongs to the current descriptor.
//   - A decision is proposed at a revision only if each other shard has a part, or was read at the revision before it.
//   - A read or write of a key that a transaction holds waits for the end of the part (blocked.go). Only an
//     entry of the shard's own log ends one.
//   - A replica whose data is suspect or outvoted serves nothing, even if it is elected (quarantine.go).
//   - A frozen shard serves nothing. It thaws only after its left neighbour has applied the abort of the merge (merge.go).
//   - Reserved spans overlap neither each other nor another shard's replica
//     (span_reservation.go).
//   - No range of keys is read on a group's turn. The leader checks the ranges of a write on a pool (range_width.go),
//     and every replica walks them in a dry run (package machine). Long batches are executed there, too.
//   - No step waits for another one, and no request is kept past its reply.
//
// # Terms
//
// A flight is a batch of writes on a leader, from the allocation of its revisions until every write has an outcome
// (write_pipeline.go).
//
// # Packages
//
//	machine                the deterministic state machine of a shard
//	revision               puts every write of the cluster into one order
//	lessor                 keeps the leases on keys
//	localvalues            lets a node's watches read their values from its own replicas
//	splitkey               finds the keys at which a shard should be split
//	traffic                measures the reads and writes that the replicas serve
//	usage                  computes the keys and bytes of prefixes
//	internal/closed        tracks the closed revisions, up to which followers serve reads
//	internal/feed          sends events to the clients that watch them
//	internal/keycount      counts keys without reading them
//	internal/maintenance   collects garbage, tracks sizes and checks consistency
//	replicatest            configures a Store for the tests of other packages
package replica
