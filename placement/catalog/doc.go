// Package catalog reads and writes the records of the meta shard: the nodes of the cluster,
// their states and URLs, etcd's members, the directory of shards, the operations on shards that operators requested, the
// counters that IDs come from, the cluster version, the settings with their types and bounds, the users
// and roles, the limits, and the state of the backup and of restores. A caller gives New a KV that routes commands to the meta shard.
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
//     the value of its last writer. ChangePolicy is the exception: each call is a change of its own.
//   - An ID is never allocated twice, not even if the answer was lost.
//   - A record changes only by compare-and-put with the value that the change was made from. A
//     record that does not decode is never overwritten.
//   - The package keeps no state between calls, caches nothing, and never decides where replicas
//     go.
package catalog
