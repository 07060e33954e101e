package api

import (
	"context"
	"encoding/binary"
	"fmt"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/kiloraft/kiloraft/shard"
)

const (
	relayService = "kiloraft.v1.Relay"
	// RelayMethod is the raw stream on which a node carries the bytes of one connection between the
	// caller and another node of its cluster. The caller speaks TLS and gRPC with that node inside the
	// stream. So the target sees the caller's own certificate, and needs to know nothing of relays.
	RelayMethod = "/" + relayService + "/Connect"

	// relayTargetKey is the gRPC metadata with the RelayTarget.
	relayTargetKey = "kiloraft-relay-target-bin"
)

// The first byte of a frame of RelayMethod is its kind. Callers send RelayData only. They ignore kinds
// that they do not know.
const (
	// RelayData is followed by up to RelayChunkBytes of the connection.
	RelayData byte = iota
	// RelayConnected is the relay's first frame: the target has accepted the connection.
	RelayConnected
	// RelayProgress says that another RelayChunkBytes were passed to the target. It is the only sign of
	// life while a large request crosses a slow link.
	RelayProgress
	// RelayLeaving says that the relay is about to stop.
	RelayLeaving
)

const (
	// RelayChunkBytes bounds the data in one frame of RelayMethod.
	RelayChunkBytes = 32 << 10
	// RelayFrameBytesMax bounds a frame of RelayMethod.
	RelayFrameBytesMax = 1 + RelayChunkBytes
)

// RelayTarget names the node to which a connection is relayed. It has no address: a relay connects
// only to the addresses that it knows of its own cluster.
type RelayTarget struct {
	Cluster shard.ClusterID
	Node    shard.NodeID
}

func appendRelayTarget(b []byte, t RelayTarget) []byte {
	return binary.BigEndian.AppendUint64(append(b, t.Cluster[:]...), uint64(t.Node))
}

func decodeRelayTarget(b []byte) (t RelayTarget, err error) {
	if len(b) != len(t.Cluster)+8 {
		return t, fmt.Errorf("%w: the target of a relay has %d bytes", shard.ErrMalformed, len(b))
	}
	t.Node = shard.NodeID(binary.BigEndian.Uint64(b[copy(t.Cluster[:], b):]))
	return t, nil
}

// RelayServer serves RelayMethod.
type RelayServer interface {
	// Connect relays one connection, which ends when it returns. The caller gets the error.
	Connect(target RelayTarget, s *RawStream) error
}

// RegisterRelay adds the service to a gRPC server, before Serve.
func RegisterRelay(r grpc.ServiceRegistrar, server RelayServer) {
	r.RegisterService(&grpc.ServiceDesc{
		ServiceName: relayService,
		HandlerType: (*RelayServer)(nil),
		Streams:     []grpc.StreamDesc{rawMethod("Connect", serveRelay)},
	}, server)
}

func serveRelay(server RelayServer, s *RawStream) error {
	values := metadata.ValueFromIncomingContext(s.Context(), relayTargetKey)
	if len(values) != 1 {
		return &shard.InvalidError{Field: "relay", Reason: "must name one target"}
	}
	target, err := decodeRelayTarget([]byte(values[0]))
	if err != nil {
		return err
	}
	return server.Connect(target, s)
}

// OpenRelay opens a stream of RelayMethod.
func OpenRelay(ctx context.Context, conn grpc.ClientConnInterface, target RelayTarget) (*RawStream, error) {
	return openRaw(metadata.AppendToOutgoingContext(ctx, relayTargetKey, string(appendRelayTarget(nil, target))), conn, RelayMethod, nil)
}
