package transport

import (
	"context"
	"net"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/shard"
)

// InsecureConfig returns the configuration of a transport that runs without the rest of a Kiloraft node, as in
// docs/examples/multiraft and in tests. It connects without TLS, and does not detect a copied store. Its peers are
// those that TCP.SetAddress names.
func InsecureConfig(cluster shard.ClusterID, node shard.NodeID, incarnation uint64, gate *clusterversion.Gate) Config {
	return Config{
		Cluster: cluster, Node: node, Incarnation: incarnation, Gate: gate,
		Addresses: func(shard.NodeID) string { return "" },
		Dial: func(ctx context.Context, address string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "tcp", address)
		},
		DialOptions: []grpc.DialOption{grpc.WithTransportCredentials(insecure.NewCredentials())},
		Running:     func(string, shard.NodeID, time.Duration) (uint64, bool) { return 0, false },
		OnPeer:      func(Peer) {},
		OnRefused:   func(shard.NodeID, *RefusedError) {},
	}
}
