// Package revision puts every write of the cluster into one order.
//
// A revision is a write's place in that order: an integer. If one write was acknowledged before
// another began, it has the smaller revision, also if the two are in different shards. Replicas
// get revisions from their node's Client and propose their writes with them. The state machine
// refuses a write whose revision is stale (package replica/machine).
//
//	client.Allocate(n, func(first shard.Revision, err error) {
//		// [first, first+n) are the caller's, or err is ErrNoRevision
//	})
//
// # The simple case
//
// The leader of the meta shard has a counter in memory, the Oracle. Every node has a
// Client, which sends one request at a time for all writes that wait on the node:
//
//	client                                  oracle, on the meta shard's leader
//	n = revisions that the waiting writes need
//	request n              ->               first = next; next += n
//	divide [first, first+n)      <-         reply first
//
// Writes that arrive while a request is in flight wait for the next one, and share it. Revisions
// are never allocated in advance. A write that used one from before it began could get a smaller
// revision than a write on another node that was acknowledged in the meantime.
//
// # A new leader must not allocate again what was allocated before
//
// The counter is lost with its leader. So the meta shard stores an upper bound: no revision above
// it was ever allocated (Record). A leader changes the record by compare-and-put in the meta shard's
// log, in its own term, and allocates only the revisions by which it has advanced the bound itself:
//
//	first request of a term:   a write that changes nothing shows the bound; newest = bound
//	first allocation:          bound += reserve; wait until that is applied
//	half the reserve is left:  bound += reserve; nobody waits
//
// What is left when the term ends is skipped, so the reserve is small: twice what the last second has
// allocated, at least 100. A leader that allocates nothing skips nothing. A new cluster is at
// revision 1, and its first write gets 2 however often the leader has changed before.
//
// # A deposed leader must not allocate
//
// A deposed leader may not know yet that it is deposed, and still has a range. Its successor has
// allocated larger revisions, and writes with them may have been acknowledged. If the deposed
// leader allocated a smaller revision now, it would break the order. So each allocation has three
// steps:
//
//	take the revisions from the range of term T
//	confirm that this replica still leads in term T
//	use the revisions
//
// The confirmation must be of a moment after the request was made. A successor that is elected later allocates only for
// writes that this request's do not follow. And it must be for term T: if the replica lost its leadership and leads
// again in a later term, another leader may have allocated in between.
//
// The meta shard's group confirms its leader as it does for a read, by a roll call that all waiting requests share
// (package rollcall). The revisions are taken first, so that the call also confirms reads up to them. Requests do not
// wait for each other's confirmations (local.go). Two kinds of requests need no roll call, even if no clock is
// trusted:
//
//   - One from another voter of the meta shard has a voucher, and two voters are a quorum of three.
//   - For the writes on the oracle's node, a moment after they began is enough, although that precedes the request
//     (replica/arrival.go).
//
// # The newest revision
//
// A read of several shards needs a revision that no acknowledged write is above. Client.Newest sends
// a request for no revisions, which is answered with the newest one. It is confirmed like an allocation, and takes no
// number. A deposed leader would name one that is too old, and so would a standby (standby.go).
//
// # The compacted revision
//
// The record also has the compacted revision: the oldest one that all shards can still serve. Every
// answer to a command carries it. A compaction is answered when its write is applied, so this leader and
// all later ones know it. Clients compact, and so do nodes when revisions are older than the retention
// (replica/internal/maintenance/compaction.go). shard.KindAdvanceRevision takes the bound and the counter along. A second
// record says which compactions somebody has asked for (cutoffs.go).
//
// # Many nodes
//
// The oracle serves at most 25,000 datagrams per second. Beyond that it holds them for a moment, and each
// asks for more revisions (pace.go). Its answers also spare puts the question for their leases (lease_ends.go).
//
// # Routes and failures
//
// A client asks the oracle on the node with the meta shard's leader. Often that is its own node.
// Otherwise the request is a datagram among the messages of the raft groups (datagram.go). The node's
// replica of the meta shard knows the leader; without one, its router does. The request goes through the
// router, as a command, if
//
//   - this node knows no leader,
//   - the oracle refuses because it does not lead, or
//   - it does not answer within 250 ms and two round trips.
//
// All answers are confirmed, so the first one counts. Revisions of another answer stay unused.
//
// While the meta shard has no leader, writes wait for at most ClientConfig.Timeout. Then they get
// ErrNoRevision, and nothing was proposed.
//
// If the node with the meta shard's leader falls silent, the writes of all shards stand for
//
//	0.3 to 2 s   the support for its node ends (raftgroup/failover.go), and another replica is elected
//	< 10 ms      the new leader applies its first entry, and advances the upper bound
//	a message    each node with a replica of the meta shard repeats its request at once, until the
//	             new leader is ready (Client.MetaLeaderChanged)
//
// A node without such a replica turns to the router after that time. That gives the silent node up when its support
// ends early (router/failover.go) or after 2 s (router/health.go), and then asks the other replicas.
package revision
