// Package lessor keeps the leases on keys. A key that is put with a lease is deleted when the lease ends: by a revoke,
// or when nobody has kept it alive for its time to live (TTL). The leases of raft leaders are another thing.
//
// Every node has a Lessor, which works while the node leads the meta shard. Commands reach it through the router
// (shard.KindGrant and those that follow). Every node also has a Client, by which its writes ask whether leases are alive.
//
// # The simple case
//
// A lease is a record in the system keyspace, and a deadline in the leader's memory. A keep-alive moves the deadline
// and usually writes nothing. The record does not name the keys: each version names its lease, and each store has an
// index of these versions (storage/lease_index.go). Of a small lease that it has granted itself, the lessor also knows
// which keys can have it, and asks only their shards (candidates.go).
//
// # A put must not slip past the end
//
// A put finds its lease alive. The lease ends, and its keys are deleted. Then the put is applied, and its key stays
// forever. To prevent that, a put gets its revision first and asks for the lease afterwards. And a lease ends so:
//
//	1  write "ending" into the record. When that is applied, the lease is dead for puts and keep-alives
//	2  E = the newest revision. No put that has found the lease alive is above it
//	3  ask all nodes for the lease's keys, in shards that have all their writes up to E (search.go); or read its
//	   candidates at E
//	4  delete each key if its newest value still names the lease, and it was attached up to E
//	5  if the answers covered all shards and all deletes succeeded, remove the record; else go to 2
//
// The condition of step 4 protects keys that have moved to another lease, and those of a later lease with the same ID.
// Only a put attaches a key. An add keeps the lease, and so does not save its counter from step 4.
// If a shard does not answer in step 3, step 4 waits for it, so that a small lease ends at one revision. After 8 s the
// keys in the other shards are deleted, and the lease stays in the state "ending". A shard whose leader reports that it
// is only slow gets a minute. A long election timeout extends both waits. Step 3 does not wait for transactions that
// name none of the leases: they cannot attach a key, and the condition of step 4 protects a key that they detach.
//
// # Large leases
//
// Step 4 is one batch of up to 1,000 keys, in any number of shards. Beyond that step 3 keeps only the first and the
// last key of each shard (extent.go), and the batch has a shard.KindDeleteAll for each of these ranges, with the same
// condition. The record is removed when that batch is decided, while the shards still sweep: a read of
// one of the keys waits for the sweep, and a search omits them.
//
// # Shared leases
//
// Puts that share a lease, like Kubernetes' events, do not all ask for it. The answer with a put's revision says when a lease
// last ended. If that was before the node found the put's lease alive, it still is (Client.KnownAlive).
//
// The keys of client.WithTTL have nothing in common but their lease. So step 4 deletes them shard by shard, and keeps
// together only those that one batch has written (end_shared.go).
//
// # A new leader
//
// A new leader reads all records, and goes on at step 2 with the leases that are ending. It does not know the last
// keep-alives. If it gave every lease its whole TTL again, none would end while leaders change more often than that. So a
// record says one of two things (carry_over.go):
//
//	"renewed"       keep-alives are answered from memory    a new leader gives the whole TTL
//	not "renewed"   the last one was at record.clock        a new leader gives the rest, by the lease clock
//
// A grant writes the second form. A keep-alive that finds it writes the first, and is answered when that is applied.
// Only one that follows the grant within 100 ms writes nothing, because a new leader assumes it (record.grantCover). A
// checkpoint writes the second form again: when the holder has been silent for a while, and at the start of each term.
// So a dead holder's lease gets its whole TTL from one new leader at most, and only if it had lost little of it.
//
// The lease clock is logged, and stands still while there is no leader. So an outage takes no time from a holder that
// could not renew. A lease with less than 2 s left gets these from a new leader, and so do all leases from a leader that
// has stood still. A new leader makes an exception for the leases of client.WithTTL, which have no holder. Before a
// planned handover the old leader logs the clock (Lessor.SaveClock).
//
// With a long election timeout a leader may outlast an outage. It then gives all holders 4 s (expiry.go), and it raises
// the TTL of new leases so that their holders wait for a failover (serve.go).
//
// A meta shard that was recovered from a minority may have lost any write of "renewed". So its leader gives every lease the
// whole TTL, in each term that it begins as the only voter.
//
// # Many leases at once
//
// About 1,000 leases are ending at a time. The others that are due wait, and not in order of deadline (overdue.go).
// A first search asks for only a few keys of each lease. Those that have no more, as a lock's, end at once. The others
// continue in lanes of their own (end.go), and each lane bounds its deletes in flight (delete_window.go).
//
// # Rights
//
// As in etcd, a user may renew a lease, revoke it, or attach keys to it if the user may write all of its keys. The
// lessor decides that for all protocols (rights.go), and rarely has to search for the keys (check.go). Nodes ask before
// a user's put gets its revision, by the question that also names its keys (Client.AttachingAs). So two users who
// attach keys at the same time may both succeed.
//
// Only restores and imports may renew or revoke the leases of client.WithTTL, whose keys belong to unrelated callers.
//
// # Restores
//
// While a cluster is restored the lessor is suspended, and no lease ages. Afterwards each has its whole TTL (restore.go).
//
// # Repeated commands
//
// A record names the operation that granted it, and a chosen ID follows from the operation's ID (id.go). So a repeated
// grant finds its lease. A revoke with the retry mark succeeds if the lease is gone. If the ID was granted anew between two
// attempts of a revoke, the second attempt is a revoke of that lease.
//
// Clients repeat each other's grants on purpose, to share a lease (client.WithTTL). So a grant never finds another
// user's lease, and it reports no more remaining time than a new leader would give.
//
// A revoke is answered with the revision of its deletes, which is in no record. If a change of leader or a lost answer
// has lost it, the answer says so, and the client can find it in the history of the keys.
//
// # Invariants
//
//   - A command is served only after the leadership was confirmed after it was sent. Otherwise a deposed leader would
//     let a session believe that it holds its locks. The same confirmation yields the newest revision (confirm.go).
//   - A record is proposed in the term whose leader has read it, or never. One write of a record is in flight at a time.
//   - A lease does not expire before its TTL has passed, on the leaders' clocks, since a grant or an answered keep-alive
//     was sent. No clock is compared with that of another node.
//   - If the applied record of a lease does not say "renewed", every answered keep-alive was sent before the lease clock
//     passed record.clock by record.grantCover.
//   - A lease that was reported dead is not alive again without a grant.
//   - A refusal is an error. No answer says that a living lease has ended, and a revoke succeeds only if it is gone.
//   - Without leases and without a restore there is no timer.
//
// # Terms
//
// A lane is a queue of similarly sized leases whose keys are to be deleted (end.go).
package lessor
