package api

import (
	"context"
	"time"

	"google.golang.org/grpc"
)

// CPUProfileMax bounds the CPU profile that Debug.Capture takes.
const CPUProfileMax = time.Minute

// Names of the services with raw streams. They are in no .proto file, because their frames are
// not protobuf.
const (
	operationsService = "kiloraft.v1.Operations"
	peerStreamService = "kiloraft.v1.PeerStream"
)

// Full names of the methods with raw streams, like Admin_Init_FullMethodName of a generated service.
const (
	OperationsStreamMethod = "/" + operationsService + "/Stream"
	PeerSnapshotMethod     = "/" + peerStreamService + "/Snapshot"
)

// OperationsServer serves client streams, whose frames package shard defines. Each has at most
// shard.FrameBytesMax.
type OperationsServer interface {
	// Stream serves one stream, which ends when it returns. The client gets the error.
	Stream(s *RawStream) error
}

// RegisterOperations adds the service to a gRPC server, before Serve.
func RegisterOperations(r grpc.ServiceRegistrar, server OperationsServer) {
	r.RegisterService(&grpc.ServiceDesc{
		ServiceName: operationsService,
		HandlerType: (*OperationsServer)(nil),
		Streams:     []grpc.StreamDesc{rawMethod("Stream", OperationsServer.Stream)},
	}, server)
}

// OpenOperations opens a client stream. It ends with ctx, with the connection, or when the
// server ends it.
func OpenOperations(ctx context.Context, conn grpc.ClientConnInterface, opts ...grpc.CallOption) (*RawStream, error) {
	return openRaw(withVersion(ctx), conn, OperationsStreamMethod, opts)
}

// PeerStreamServer serves the streams of other nodes, whose frames package raftgroup/transport
// defines. Each has at most PeerFrameBytesMax.
type PeerStreamServer interface {
	// Snapshot receives one snapshot.
	Snapshot(s *RawStream) error
}

// RegisterPeerStream adds the service to a gRPC server, before Serve.
func RegisterPeerStream(r grpc.ServiceRegistrar, server PeerStreamServer) {
	r.RegisterService(&grpc.ServiceDesc{
		ServiceName: peerStreamService,
		HandlerType: (*PeerStreamServer)(nil),
		Streams: []grpc.StreamDesc{
			rawMethod("Snapshot", PeerStreamServer.Snapshot),
		},
	}, server)
}

// OpenPeerSnapshot opens a stream for one snapshot.
func OpenPeerSnapshot(ctx context.Context, conn grpc.ClientConnInterface, opts ...grpc.CallOption) (*RawStream, error) {
	return openRaw(ctx, conn, PeerSnapshotMethod, opts)
}

// rawMethod returns the description of a method with a raw stream that serve handles.
func rawMethod[S any](name string, serve func(S, *RawStream) error) grpc.StreamDesc {
	return grpc.StreamDesc{
		StreamName:    name,
		ServerStreams: true,
		ClientStreams: true,
		Handler: func(server any, stream grpc.ServerStream) error {
			return Status(serve(server.(S), &RawStream{stream: stream}))
		},
	}
}
