// Package transport carries raft messages and snapshots between nodes. It implements
// raftgroup.Transport over TCP. Package transporttest has one in memory, for tests and the simulation.
//
// # Use
//
//	t, err := transport.NewTCP(transport.Config{Cluster: c, Node: n, Incarnation: i, …})
//	t.RegisterWith(server)    // for snapshots
//	t.Start(host)
//	t.ServeConn(conn)         // for each connection that other nodes open
//	…
//	t.Close()
//
// Config.Addresses and SetAddress tell the transport where other nodes are. It reports the
// addresses that nodes advertise (Config.OnPeer), and persists nothing. Close waits for
// callbacks, so do not call it from one.
//
// # Messages
//
// All groups of a node share one connection to each other node, which has nothing but frames: a
// length and its bytes (api.PeerProtocol, package api's frame.go). Send appends a message to the
// next frame for its node, and a frame leaves with one write when the previous one is written. So
// busy connections carry many messages per frame, and idle ones delay nothing. No timer is
// involved. If the node has heard of a newer policy since the last frame, its sequence number precedes the next one
// (package policyseq).
//
// SendUrgent appends to a frame that leaves before all others. It also overtakes a large frame that has begun, because
// that leaves in fragments (tcp_frames.go). Nothing overtakes what the connection has accepted, so the connections of
// Config.Dial should buffer little.
//
// On a gRPC stream a small frame takes a third more processor time and ten allocations, because it
// passes through another goroutine on each side. Only snapshots use gRPC: their chunks are
// large.
//
// Send never blocks, and queues are bounded. A message is dropped and counted if it does not
// fit or if its node does not answer, and Send returns false. Raft sends again what still
// matters. A broken connection loses what was on its way; the host is told (PeerUnreachable), so
// leaders probe again instead of assuming delivery. The transport then tries to connect once more even if nothing
// waits, and reports each attempt that fails (raftgroup.Host.PeerRefused). Both sides send signs of life, and a side
// that hears nothing for 15 seconds in which it has run ends the connection (tcp_conn.go).
//
// # Snapshots
//
// Each snapshot has a gRPC stream of its own, so it delays no message and no other snapshot. A
// snapshot waits in a queue without a view of the engine: it is opened when its turn comes, and only
// from then on it holds back the truncation of the log.
//
//	sender                                receiver
//
//	handshake request, header   ──►
//	                            ◄──       handshake reply, ready (or an error)
//	chunks …, end with counts   ──►
//	                            ◄──       received
//
// Small snapshots are sent at once, a few per receiver, and without waiting for "ready". Of
// large ones a node sends two at a time and receives two. A receiver that has no capacity
// says so before any chunk is sent, and the sender postpones the snapshot (pace.LargeQueue).
// Two rates bound the bytes of large snapshots: those that a node sends, and those that it
// receives. The second one matters to a node that comes back, because all others send to it
// (pace.Pacer).
//
// A snapshot is complete only with its end frame, whose counts must match. The sender's done
// callback returns nil only after the receiver has confirmed.
//
// # Identity
//
// Every connection or stream begins with a peer handshake: the request of the node that opens it,
// and the other node's reply, or a refusal with its reason (identity.go). A node refuses one
//
//   - from another cluster, from its own node ID, or for another node;
//   - from an incarnation below the newest one that it knows of that node;
//   - from a second process with the same incarnation: one of the two runs on a copy of the
//     other's store;
//   - from a newer incarnation while an older one still runs (tcp_copies.go);
//   - from a node whose store lacks something that it had synced (witness.go);
//   - from a node whose binary or store is older than the cluster version allows (versions.go,
//     tcp_versions.go).
//
// A handshake that a later one has overtaken is refused, too, but is no error (tcp_refuse.go).
// After a reply that was overtaken, the node connects again at once.
//
// Otherwise a newer incarnation replaces the connections and streams of the older ones. A newer connection for
// messages of the same process replaces the older one.
//
// Only the files tcp*.go and grpc_snapshot.go start goroutines or read the real clock.
package transport
