// Package dialer connects to nodes by TCP.
//
// A name may have several addresses: a DNS name with an A record for each node, or a headless
// service of Kubernetes. Some of them may be silent, because their machine is gone. Go tries the
// addresses of a name one after the other, and each may take its share of the whole time. Context
// begins with the next address as soon as one has failed, or has been silent for a moment. The
// first connection counts. While DNS is down, a name keeps its last known addresses (package dnscache).
//
//	conn, err := grpc.NewClient("passthrough:///kiloraft.example.org:7400", dialer.Options()...)
//
// A node whose address cannot be reached is reached through a Tunnel, which another node relays:
//
//	tunnel, err := dialer.OpenTunnel(ctx, conn, api.RelayTarget{Cluster: cluster, Node: 3}, dialer.TunnelEvents{})
//	node, err := grpc.NewClient("passthrough:///node3.internal:7400", append(dialer.Options(), tunnel.DialOption())...)
package dialer
