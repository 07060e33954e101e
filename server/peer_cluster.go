package server

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/kiloraft/kiloraft/rpc"
	"github.com/kiloraft/kiloraft/shard"
)

// A forced cluster shares credentials, node IDs and addresses with the cluster that it has left. Streams and relays
// compare the clusters' IDs in their handshakes. The calls of the service Peer have the caller's ID in a header, except
// for Join, whose caller has none.
const clusterHeader = "kiloraft-cluster"

// namingCluster makes a client send the header. own is set before the first such call.
func namingCluster(own *shard.ClusterID) grpc.DialOption {
	return grpc.WithChainUnaryInterceptor(func(ctx context.Context, method string, q, r any, conn *grpc.ClientConn,
		invoke grpc.UnaryInvoker, options ...grpc.CallOption) error {
		if !rpc.Table[method].Has(rpc.Introduces) {
			ctx = metadata.AppendToOutgoingContext(ctx, clusterHeader, own.String())
		}
		return invoke(ctx, method, q, r, conn, options...)
	})
}

// refusingOtherClusters passes a call to next, unless its header names another cluster.
func refusingOtherClusters(own shard.ClusterID, next grpc.UnaryServerInterceptor) grpc.UnaryServerInterceptor {
	name := own.String()
	return func(ctx context.Context, q any, info *grpc.UnaryServerInfo, serve grpc.UnaryHandler) (any, error) {
		if named := metadata.ValueFromIncomingContext(ctx, clusterHeader); len(named) > 0 && named[0] != name {
			return nil, &shard.NotReadyError{Reason: "the node at this address belongs to another cluster, " + name}
		}
		return next(ctx, q, info, serve)
	}
}
