// Package connection calls the services Cluster, Admin and etcd's Auth at whichever endpoint answers, or at one
// particular node. It also waits for a cluster to become ready, and opens the client for keys.
//
// It reads no flags: package cli makes a Target of them.
package connection
