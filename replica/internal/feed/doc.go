// Package feed sends the events of a node's shards to the clients that watch them.
//
// A watch has one subscription in each shard of its range, at the shard's leader. The client merges them
// (router/watch.go). A [Hub] serves all subscriptions of a node. It has a [Feed] for each shard that is watched,
// and a [Stream] for each client.
//
// # The simple case
//
// A shard is closed up to a revision if it has applied all events up to it, and no other one can follow.
// The leader publishes the events that it has applied, and its closed revision (replica/watch.go). The
// feed puts them into a ring, in order, and offers each closed one to the subscriptions of its key:
//
//	leader                    feed                             client
//	Publish(events, closed)   ring, index of subscriptions ->  events, "closed up to R"
//	Source.CloseUpTo(X)       <- waits for X               <-  "tell me when you are closed up to X"
//
// A client asks for X if it holds an event of another shard at X. Subscriptions without events and
// questions get nothing, and cost only their memory.
//
// A watch from now opens when its shards are closed up to its start. With shard.WatchConfirmsStart, a subscription asks
// for that by itself, and its first response is the answer.
//
// # A watch over many shards
//
// The live subscriptions that a watch has on this node form a bundle (bundle.go). The client asks the bundle, and
// gets one answer when all members are closed. An idle leader closes its shard at once, without a turn of its group.
// Responses also say which events are exclusive to their shard. The client needs no question about their revisions.
//
// # A client that can wait
//
// Every update normally costs a turn of the hub and a frame to the client. A backup watches all writes, and needs none of them at
// once. If all subscriptions of a feed have shard.WatchBatched, its updates wait for the hub's next turn, at most 50 ms.
//
// # A client with a replica
//
// A node that watches a shard of which it has a follower needs no values. With shard.WatchOmitValues, a subscription
// leaves out the large ones (package localvalues). They count against its credit all the same.
//
// # A client that is behind
//
// A subscription has no buffer. It has a position, and a credit that its client renews. Without credit it
// stops at its position. Later it goes on from the ring, or from the disk if the ring does not reach back
// that far (history.go). Short histories have a queue of their own there. A watch that begins in the past is the same case. Below the GC threshold it is
// served only if its span has not changed there ([QuietSource]). The same holds below a compaction that a client has
// asked for ([Stream.Subscribe]).
//
// # The disk
//
// One queue serves all watches of the node, so it must not wait for the disk. Pools read previous values (previous.go)
// and history. The slower the disk is, the more reads run at once (disk.go).
//
// # A large delete
//
// A sweep writes the tombstones of one revision for seconds. The feed's closed revision passes it, and a [Barrier] stops the
// subscriptions of its keys (barrier.go). Its events never enter the ring. They are read from the disk like any that a client has missed.
//
// # What ends a feed
//
// A feed belongs to one term and one span. Another leader, a split or a merge ends it with all its subscriptions.
// Clients subscribe again from the revision that they were last told to be closed. After a merge a watch may have several
// subscriptions in one shard.
//
// # Too many subscriptions
//
// On a full node new subscriptions wait, except those of a stream that holds far less than the largest one
// (overdraft.go).
//
// # Invariants
//
//   - A subscription was sent exactly the selected events before its position, in order. None of them is above
//     the feed's closed revision, or above a barrier that overlaps its span.
//   - A ring has every published event above its floor. The disk has every closed event above the GC threshold that is not held.
//   - All state belongs to the hub's queue, except what its lock guards. Leaders and streams only leave mail.
//   - Rings, mail, reads, lists of history and subscriptions are each bounded for the whole node.
package feed
