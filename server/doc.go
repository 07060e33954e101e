// Package server runs a node as a process. Run opens the store, gives it an identity,
// starts the node (package server/node) on real goroutines, sockets and disks, and serves
// gRPC and HTTP until its context ends.
//
// # Ports
//
// One port serves all of gRPC: the streams of client operations, the snapshots between nodes, and
// the protobuf services. It also has the connections between nodes for raft messages, which do not
// use gRPC (api.PeerProtocol). Callers choose the protocol by ALPN or, in plaintext, by their first
// line. The optional HTTP port serves /livez, /readyz, /metrics and,
// to loopback addresses, /debug/pprof/. It is open from the start of the process to its end.
//
// Both ports use mutual TLS (package internal/certs), or plaintext on loopback addresses. A table
// of every RPC and protocol says which role may use it (access.go). What the table does not list is
// refused, and a server whose services and table differ does not start. The table is asked before a
// request is read. Connections of callers without a role are closed after 10 seconds (strangers.go). A
// client may be paused for long, and a node may not (patience.go).
//
// Only the health checks of the HTTP port need no certificate (http.go, health.go). The gRPC port
// has grpc.health.v1 for callers with one: without a certificate nobody gets past the handshake
// there, and so no stranger reaches the code that decodes frames and messages.
//
// # A client's call
//
//	internal/certs   completes the TLS handshake
//	access.go        checks the caller's role
//	client_stream.go decodes requests, passes them to the replicas, packs the answers
//
// Calls of etcd's API go from access.go to package server/etcdapi (etcd.go). So do those of the service
// kiloraft.v1.KV. The files deprecated_*.go have that service, and all else that is kept for programs of earlier releases.
//
// The calls of operators go to package server/internal/admin, and those of other nodes to peer_service.go.
//
// A client that cannot reach a node asks another one to relay its connection (relay.go). The call then arrives
// at its target as above, with the client's certificate.
//
// # Stopping
//
// A node that stops hands its leaders over, asks its clients to leave, and then ends (stop.go).
//
// Functions of this package may block. Package server/node and the packages below it consist of
// steps, which do not block.
package server
