// Package listener bounds the connections of a node's ports. It wraps a socket below and above the handshakes of
// package certs:
//
//	port := &listener.Port{Socket: socket, All: listener.NewConnections(max, bytes, log)} // connections.go
//	l := source.ListenGRPC(port, others, log)                                             // package certs
//	l = listener.Patient(l)                                                               // patience.go
//	l = listener.NewStrangers().Bound(l, hasRole)                                         // strangers.go
//
// When a table of connections is full, the one that has been silent longest is closed. A connection whose caller has
// shown no identity is closed after 10 seconds, or later if there are many. The oldest of these strangers is closed
// when they exceed their memory (stranger_budget.go). A client may be paused for long, and a node may not. While a node
// has no cluster, its ports are lent to a server that says so (lent.go).
//
// A handler finds its connection by the local address of its call, which is an authn.Connection.
package listener
