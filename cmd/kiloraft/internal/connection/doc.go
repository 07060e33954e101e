// Package connection calls the services Cluster, Admin and etcd's Auth at whichever endpoint answers, or at one
// particular node. A command that lasts follows the cluster to other nodes (follow.go). The package
// also waits for a cluster to become ready, and opens the client for keys.
//
// It reads no flags: package cli makes a Target of them.
package connection
