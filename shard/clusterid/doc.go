// Package clusterid makes the IDs of new clusters and of forced ones (package server/force), and derives the
// member IDs of etcd's API from them.
//
// A cluster ID is a UUID of version 8:
//
//	bytes 0 to 5     random, and drawn again at each fork
//	byte 6           0x81, or 0x80 in the fork of a cluster that was founded below cluster version 15
//	byte 7           the number of forks since the founding, up to 255
//	bytes 8 to 15    random, and kept by forks
//
// A cluster that is founded below cluster version 15 has a random UUID of version 4 instead. Nodes and clients compare
// whole IDs, so a fork is another cluster to every release.
//
// # Member IDs
//
// If byte 6 is 0x81, a member ID has a tag from the cluster ID in its high half, and the node ID in its low half. In
// any other cluster it is the node ID. The choice is part of the cluster ID, so every node knows it before it has read
// a record. A fork may run beside the cluster from whose copy it was forced, so it gets member IDs of its own.
//
// The tag depends on the active cluster version. For node 12 of cluster 5f3a9c01-…:
//
//	version 15    5f3a9c010000000c    bytes 0 to 3, with bit 60 set
//	version 16      15f3a90000000c    the first 20 bits, with bit 52 set
//
// jq 1.6, JavaScript and Lua read numbers as doubles, which have 53 bits. To them, all IDs of version 15 in a cluster
// are one number. An ID of version 16 is below 1<<53, so such a program can both compare it and pass it on.
//
// A node accepts both forms at every version. Scripts may have stored the former IDs, and nodes activate a version at
// different moments.
package clusterid
