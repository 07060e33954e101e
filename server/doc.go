// Package server runs a node as a process. Run opens the store, migrates an older one (migrate_store.go), gives it an
// identity, starts the node (package node) on real goroutines, sockets and disks, and serves gRPC and HTTP until its
// context ends.
//
// # Ports
//
// A node has up to three ports (ports.go). Each speaks HTTP (http.go), and two of them gRPC beside it.
//
//   - The cluster port (cluster_port.go) serves all of gRPC: the streams of client operations, the snapshots between nodes, and the
//     protobuf services. It also has the connections between nodes for raft messages, which do not use gRPC (api.PeerProtocol). Callers
//     choose the protocol by ALPN or by their first bytes.
//   - The optional etcd port (etcd_port*.go) has a gRPC server of its own, with etcd's services and health alone. It takes certificates
//     of a foreign authority, passwords, TLS 1.2 and plaintext. Roles do not exist there.
//   - The optional HTTP port serves health checks, /metrics and, to loopback addresses, /debug/pprof/. It is open from the start of the
//     process to its end.
//
// The first two also serve the console (console.go), and with it the service Cluster as JSON.
//
// The cluster port and the HTTP port use mutual TLS (package network/certs), or plaintext on loopback addresses. Without a certificate
// nobody gets past the handshake of the cluster port, so no stranger reaches the code that decodes the frames of nodes and clients.
//
// A table of every RPC says which roles and users may use it (package rpc). What it does not list is refused,
// and a server whose services and table differ does not start. The gate asks the table before a request is read
// (gate.go), and package rpc/authn tells it who calls. It also hides keys from users who have come by a
// privilege (gate_privileges.go).
//
// The connections of a port are bounded (package rpc/listener), and those of the etcd port apart from the
// others.
//
// # A client's call
//
//	network/certs    completes the TLS handshake
//	gate.go          checks the caller's role
//	client_stream.go decodes requests, passes them to the replicas, packs the answers
//
// Calls of etcd's API go from gate.go to package etcdapi (etcd.go).
//
// The calls of operators go to package admin, and those of other nodes to peer_service.go.
// peer_cluster.go refuses those of another cluster.
//
// All connections to other nodes take the path that package network/links chooses (peer_dialer.go).
//
// A client that cannot reach a node asks another one to relay its connection (relay.go). The call then arrives
// at its target as above, with the client's certificate.
//
// # Stopping
//
// A node that stops hands its leaders over, asks its clients to leave, and then ends (stop.go).
//
// Functions of this package may block. Package node and all that it imports consist of
// steps, which do not block.
//
// # Packages
//
//	embedded          runs a store inside a Go program or a test; the only stable package here
//	force             etcd's --force-new-cluster
//	storekey          reads the keys of an encrypted store, and finds data that they do not protect
//	internal/rejoin   lets a member of `kiloraft etcd` start over with an empty store
package server
