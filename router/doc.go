// Package router sends operations to the shards that hold their keys. Clients (package client) and
// nodes use it alike.
//
//	r := router.New(router.Config{Env: env, Dialer: dialer, Endpoints: []string{"10.0.0.1:7400"}})
//	defer r.Close()
//	put := shard.Command{Kind: shard.KindPut, Key: shard.UserKey(key), Value: value}
//	cancel := r.Do(put, time.Second, func(res shard.Result, err error) { … })
//
// A caller passes full keys and limits its outstanding requests. It does not block in callbacks:
// they run in steps (package internal/env), as all of the router does. Only the gRPC adapter
// (grpc.go) has goroutines, sockets and clocks.
//
// # How an operation finds its shard
//
// The router asks its endpoints for the cluster's ID, its nodes and its meta shard
// (discovery.go). A Cache then holds one Route per shard: descriptor, leader and term. On a miss
// the router reads the shard directory, which the meta shard holds (directory.go). The directory
// may lag. The authority for a descriptor is the shard's own log. So the server checks the epoch,
// replica and term of every attempt, and answers a wrong one with what it knows: the leader, or
// the descriptors around the key. The router puts these hints into its cache and sends the
// operation again at once. Without a usable hint it backs off and tries the next replica.
//
// A Request holds what the caller asked for. Its attempt says where and in which state it is now
// (attempt.go):
//
//	Submit ──► routing ──► queued ──► sent ──► done
//	            ▲  ▲  │      │         │
//	            │  └──┼──────┴─────────┘  refused, route changed, or connection lost
//	            │     ▼
//	           waiting for a route, or backing off
//
// One event loop (turn.go) does all of that. Callers put requests into its inbox, and streams put
// events there. One turn processes all of them, and each node gets one frame.
//
// A node's router sends a read at a revision to the node's own replica, if that can serve it. A stale read goes to the
// nearest replica, and needs no directory either (nearest.go). With a revision it waits there until the replica has that.
// The later reads of a transaction do so only if that replica is much nearer than the leader (Options.PreferLeader).
//
// # How a write takes effect once
//
// The simple case: a write is sent, and its answer arrives. Most errors prove that the attempt
// had no effect and will have none: it reached the wrong shard, leader or term, the node was
// busy, or no revision could be allocated. The router sends the same bytes again, and no server
// has to look for earlier attempts.
//
// What breaks: the connection is lost after a write was sent, and it is not known whether the
// write took effect. Sent again as it is, it could take effect twice. So each write has an ID,
// and each version in a store has the ID of its write. From now on the attempts carry the retry
// mark (shard.Command.Retry): when a marked attempt is applied, the shard first looks for the ID
// among the versions of the write's keys. If it is there, an earlier attempt took effect, and the
// answer is that attempt's outcome.
//
// An attempt without the mark does not look, which keeps first attempts cheap. But it may be
// delayed in the network, and arrive after a marked one was applied. So there is one rule:
//
//	An unmarked attempt is never proposed after a marked one of the same operation.
//
// The router keeps its part by sending one attempt at a time. It sends the next one when the last
// was answered, or when its stream was given up. A mark is never removed. So only one unmarked
// attempt, the last, can still be on its way when a marked one arrives. Servers propose that
// unmarked attempt before the marked one, or never:
//
//   - If the shard has another leader, the term has changed. An attempt is proposed only in the
//     term that it names. An entry of an earlier term is applied only if it precedes the new
//     leader's entries in the log.
//   - If the shard was split, the epoch has changed. An attempt is applied only in the epoch that
//     it names, and the child starts with all that was applied before the split.
//   - If neither has changed, the leader is the same process. The marked attempt arrives on the
//     same stream, after the answer, or on a newer stream of the session. Before a server answers
//     the handshake of a newer stream, it cancels the attempts that are queued from older
//     streams, and refuses those that still arrive on them. The router sends no operation before
//     it has that answer.
//
// Where to look: an attempt can only have written versions above the write's start revision, the
// newest revision that the session knew when it made the write. Their own revisions were
// allocated later. Garbage collection removes versions, so a start revision must not be older
// than the retention. Nodes therefore send the newest revision in every frame, and from time to
// time on idle streams. Before the router sends an unmarked attempt, it replaces a start revision
// that is older than the newest one in the server handshake.
//
// The hard case: the process that made the write ends, and another one wants to repeat it. The
// caller chooses the operation (Options.Operation) and stores it before the first attempt. All
// attempts are marked then, because another process may have sent earlier ones. An attempt that
// changed nothing, because a condition did not hold, leaves a marker (package replica/machine): a
// version that only records the outcome. So the first attempt in the log decides for all later
// ones.
//
// What remains is undetermined, and the caller gets shard.ErrUndetermined:
//
//   - No answer arrived before the retries, the deadline or the caller's context ended.
//   - The start revision is below the GC threshold, or a batch or delete-range now lies in several
//     shards: no attempt can find out more (shard.OutcomeLostError).
//   - The write is in the system keyspace. Its keys have no versions in which an attempt could be
//     found, so the router does not send it again after a lost answer. Grants and revokes of leases are
//     sent again: package replica/lessor recognizes them.
//
// Reads have no effect and are simply sent again. So are the subscriptions of a watch (watch.go,
// watch_merge.go, bundle.go, watch_fragment.go, watch_coalesce.go, watch_loan.go, watch_ask.go, watch_start.go).
//
// # Overload
//
// When the caller of a sent request gives up, the router tells the node, which drops the request if it is still in a
// backlog. While nodes report congestion, a client's router also holds large requests back (window.go).
//
// # Restores
//
// A restoring shard refuses requests with shard.ErrRestoring. They back off until it serves, and a GaveUpError names the
// restore. The commands of the restore itself go from shard to shard (restore.go).
//
// # Nodes that come and go
//
// Nodes tell their clients when the cluster's nodes change, and before they stop. A router that has
// nothing to do keeps one stream open, and so finds the cluster even if every node was replaced
// meanwhile (listen.go). Nodes also tell their clients which node has failed, so that these need not wait for it
// (failover.go).
//
// # Nodes that cannot be reached
//
// Behind a load balancer or a forwarded port the nodes' own addresses lead nowhere. The router then
// has the node behind an endpoint relay its connections, and returns to direct ones when they work
// (relay.go). An operation that gives up says which nodes its shard lacks (obstacle.go). A caller that has waited
// for a shared request or a watch gets the same explanation from Explain.
//
// # Users
//
// The Dialer says who calls; package client/login adds a user's token to its connections. The router cuts ranges at the ends of
// shards and never widens them, so it needs no right that its caller's request does not need. A DeniedError ends a request at
// once. If an earlier attempt of a write may have taken effect, the error is also shard.ErrUndetermined. A node ends the stream of
// a user who loses a right. Its requests and subscriptions are sent again like those of any lost stream, and checked anew.
//
// A request that exceeds the rate of its user or its prefix waits for its place at that rate, and holds up no other (rate_limit.go).
//
// # Records
//
// The directory and the nodes' records are records of the system keyspace. Package
// meta/catalog writes them, and the router reads them:
//
//	SystemKeyspace "dir/" start     the shard that starts at the full key start
//	SystemKeyspace "node/" id       the node, its ID as 8 bytes, big endian
//
// Each value begins with a format byte.
//
// # Invariants
//
//   - Routes in a Cache never overlap, and only a newer descriptor replaces one.
//   - A request is in one state, and in at most one list, at a time.
//   - All state belongs to the turn, except the inbox and the queues of nodes, each with a lock
//     of its own. Two of these locks are never held together, and no callback is called under
//     one.
//   - A Completer is called exactly once for each submitted request.
//
// # Watch terms
//
//   - The frontier is the revision up to which a watch has received all events.
//   - A loan is buffer space that a busy subscription holds beyond its equal share. The loan of a quiet subscription
//     can be recalled (watch_loan.go).
//
// # Packages
//
//	ownwrites    remembers a node's acknowledged writes, so that its clients read their own writes
//	routertest   drives a router against a simulated cluster
package router
