package server

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/kiloraft/kiloraft/network/certs"
	"github.com/kiloraft/kiloraft/rpc/authn"
)

// Nodes write the meta shard's records as clients of each other. Other clients may only read
// those of shards and nodes. With certificates the caller's role is in its certificate. In plaintext, which is for
// loopback addresses only, it is in the call's metadata.

// fromNode reports whether the caller of an RPC has the role of a node.
func fromNode(ctx context.Context) bool { return authn.HasNodeRole(ctx) }

// asNode is an interceptor that gives the streams of a plaintext connection the role of a node.
func asNode(ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string, open grpc.Streamer, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	return open(withNodeRole(ctx), desc, conn, method, opts...)
}

func withNodeRole(ctx context.Context) context.Context {
	return metadata.AppendToOutgoingContext(ctx, authn.RoleHeader, string(certs.Node))
}
