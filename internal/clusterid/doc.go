// Package clusterid derives the ID of a forced cluster (package internal/etcd/force) from that of the cluster it has
// left.
//
// A founded cluster has a random UUID of version 4. A fork has one of version 8:
//
//	bytes 0 to 5     random
//	byte 6           0x80, the version
//	byte 7           the number of forks since the founding, up to 255
//	bytes 8 to 15    those of the founded cluster
//
// Nodes and clients compare whole IDs, so a fork is another cluster to every release.
package clusterid
