// Package closed tracks closed revisions, which let followers serve reads. CockroachDB calls the same idea a closed
// timestamp. A node has one [Tracker], and each of its replicas a [Replica]:
//
//	tracker := closed.New(closed.Config{Node: node, … })
//	r.Init(source, shardID, replicaID)
//
//	tracker.Tick()                          // twice a second
//	tracker.ReceiveDatagram(peer, datagram)
//	tracker.Published(r)                    // after each state that the replica publishes
//
//	if revision > r.KnownUpTo(epochVersion) {
//		tracker.Await(r, revision, retry)
//	}
//
// # The simple case
//
// Revisions increase along a shard's log. So a follower whose last write has revision 80 has all that a read at 80 or
// below can return, and serves it without asking anybody.
//
// # What breaks
//
// Revisions are those of the whole cluster. If the shard is idle while others reach revision 90, the follower cannot
// tell whether a write with revision 85 is on its way. Only the leader can rule that out (replica/read_at_revision.go).
//
// # The rule
//
// The follower asks, and the leader answers with a closed [Revision]:
//
//	follower's node                             leader's node
//	ask for 90, for many shards at once   ->    wait for the own writes up to 90, confirm the leadership
//	apply up to index 17, keep the answer <-    "in epoch version 2, the entries up to index 17 write all up to 90"
//
// The answer is about committed entries, so it stays true for ever and on every replica, whoever leads later. The
// follower keeps it in memory once it has applied index 17, and from then on serves reads up to 90 by itself.
//
// Questions and answers are datagrams, which may be lost. Nothing depends on them: the leader serves what is not
// closed. Neither wakes a group.
//
// # Where a leader closes less
//
//   - A part of a transaction may still write below 90. If it was prepared when the shard's last revision was 80, the
//     leader answers 80. A part that is prepared after index 17 is decided later still, above 90. So reads up to the
//     closed revision look at no parts. For all other keys the answer holds up to 90. The follower has the part itself
//     once it has applied index 17, so it serves the reads up to 90 that the part does not block ([Replica.KnownUpTo]).
//   - A merge adds keys that nobody has closed. So an answer for epoch version 2 does not count in version 3.
//   - A frozen shard does not know what its left neighbour writes, and is not closed.
//   - A restore writes rows at old revisions. It needs a cluster that was never written. So an unwritten shard is
//     closed only by a node that has seen a write in another one.
//
// # Reading order
//
//	replica.go     what one replica knows
//	tracker.go     questions, answers, and the readers that wait for them
//	tick.go        keeps all replicas closed up to a recent revision
//	freshness.go   how recent that has to be for a stale read
//	ahead.go       closes replicas before a transaction reaches them
//	record.go      keeps the lowest closed revision across a restart
//	datagram.go    the format of questions and answers
package closed
