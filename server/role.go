package server

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/kiloraft/kiloraft/internal/certs"
)

// Nodes write the meta shard's records as clients of each other. Other clients may only read
// those of shards and nodes. With certificates the caller's role is in its certificate. In plaintext, which is for
// loopback addresses only, it is in the call's metadata.
const (
	roleKey  = "kiloraft-role"
	roleNode = "node"
)

// fromNode reports whether the caller of an RPC has the role of a node.
func fromNode(ctx context.Context) bool {
	if caller, ok := certs.CallerFromContext(ctx); ok {
		return caller.Identity.Role == certs.Node
	}
	md, _ := metadata.FromIncomingContext(ctx)
	roles := md.Get(roleKey)
	return len(roles) == 1 && roles[0] == roleNode
}

// asNode is an interceptor that gives the streams of a plaintext connection the role of a node.
func asNode(ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string, open grpc.Streamer, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	return open(metadata.AppendToOutgoingContext(ctx, roleKey, roleNode), desc, conn, method, opts...)
}
