// Package catalog reads and writes the records of the meta shard: the nodes of the cluster,
// their states and URLs, etcd's members, the directory of shards, the operations on shards that operators requested, the
// counters that IDs come from, the cluster version, the settings with their types and bounds, the users
// and roles, the limits, the pins, the events, and the state of the backup and of restores.
// A caller gives New a KV that routes commands to the meta shard.
//
// The records are ordinary records of an ordinary shard, without versions. The directory is an
// index: the authority for a shard's descriptor is the shard's own log.
//
// Every method returns at once and calls done exactly once, from any step. Failed commands are
// repeated a bounded number of times, with growing, jittered pauses.
//
// # Invariants
//
//   - A caller may repeat any method, whatever its outcome was. Records only move forward: a
//     node's to higher incarnations, a directory record's to newer epochs and terms. A setting has
//     the value of its last writer. ChangePolicy and EventRing.Store are the exceptions: each call is a
//     change of its own.
//   - An ID is never allocated twice, not even if the answer was lost.
//   - A record changes only by compare-and-put with the value that the change was made from. A
//     record that does not decode is never overwritten. The exception is the ring with the history of the policy,
//     whose writers all put the same bytes.
//   - The package keeps no state between calls, caches nothing, and never decides where replicas
//     go.
//
// # Formats
//
//   - The "home" record (cluster version 8) stores the value of placement.leaders that selected the home, the index of
//     the home's locality in that list, and the home's nodes. Only placement writes it, using compare-and-put. A
//     cluster that has only ever had one site has no such record. The setting itself uses the ordinary format, with up
//     to 1,024 bytes of text.
//   - "events/N" (version 15) is one of 512 records with a batch of splits, merges and moves. The counter "id/events"
//     numbers the batches (event_ring.go). "cluster-events/N" and "id/cluster-events" (version 16) are the same for the
//     events of nodes and pins (events.go).
//   - The "policy" record has format 2 from the first change of users or roles under version 16 on. It then has the
//     last changes, and "policy-history/N" is one of 512 records with a batch of earlier ones (policy_history.go).
//   - The "roster" record (version 8) stores each member's ID, role, name, URLs and takeover step, and the token of the
//     process that received the ID. Since version 9, it also records whether a promotion is unanswered, and
//     since version 13 the digest of the member's --initial-cluster-token and the ID as which it was added. Every
//     update is a compare-and-put (roster.go).
//   - "set/~chosen/NAME" (version 10) stores the last value that an operator set for etcd.compaction or
//     etcd.history_size, in the same format as the setting.
//   - The "crossings" record (version 14) stores the spans in which splits by size are postponed, and the boundaries
//     that splits by load have created. Package meta/crossing encodes it. Only placement writes it, using
//     compare-and-put.
//   - The "pins" record (version 15) stores each pin's prefix, locality, leader and nodes. Package meta/pins
//     encodes it. Every update is a compare-and-put.
package catalog
