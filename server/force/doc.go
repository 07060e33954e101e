// Package force is etcd's --force-new-cluster: the store of one member becomes a cluster of its own.
//
// It is the recovery of all shards (node/offline/recover.go), in four steps on a store that no node runs on:
//
//	1  give the store a new cluster ID, and forget the other nodes
//	2  apply the whole logs, with their splits and merges; no other store is left that could have applied them
//	3  make each replica the only voter of its shard
//	4  rewrite the roster, the nodes and the directory
//
// A crash leaves a prefix of these writes, and the next start with the flag runs all steps again.
//
// server/etcd_force.go decides whether the flag is obeyed. note.go tells a new flag from one that was left in a unit
// file, and preview.go serves --check.
//
// # Invariants
//
//   - The new cluster and the old one never mix, at any address. The ID changes before anything else, and every
//     stream and call between nodes compares it. So neither cluster removes a replica or a member of the other.
//   - A store that is refused is not changed.
//   - A flag that was left in place never splits a cluster. No timeout could tell members that are lost from members
//     that boot slowly, so a second disaster needs a second act of the operator.
package force
