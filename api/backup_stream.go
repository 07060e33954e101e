package api

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
)

// backupKey is the gRPC metadata of a client stream that backs up or restores.
const backupKey = "kiloraft-backup"

// ForBackup returns an option by which a client's streams say that they back up or restore. If the client is an admin or root, nodes
// charge its requests to no rate. A backup reads every tenant's keys, and must neither use up their rates nor wait for them.
// It may also read the versions that a client has compacted, as long as the cluster retains them.
func ForBackup() grpc.DialOption {
	return grpc.WithChainStreamInterceptor(func(ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string, open grpc.Streamer, options ...grpc.CallOption) (grpc.ClientStream, error) {
		return open(metadata.AppendToOutgoingContext(ctx, backupKey, "1"), desc, conn, method, options...)
	})
}

// IsBackup reports whether the client of a stream has dialed with ForBackup.
func IsBackup(ctx context.Context) bool {
	return len(metadata.ValueFromIncomingContext(ctx, backupKey)) > 0
}
