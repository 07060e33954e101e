package api

import (
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/keepalive"
)

// PeerFrameBytesMax bounds a frame between nodes, and any message that a node's gRPC server
// accepts. It is much more than a raft message with an entry of the largest size.
const PeerFrameBytesMax = 64 << 20

// UnacknowledgedMax is how long one waits until a node acknowledges what it was sent, before
// the connection is closed. It is as long as gRPC waits for a node's answer to a ping.
const UnacknowledgedMax = keepaliveTimeout

// SilenceMax is how long a node may send no sign of life on a connection that does not use gRPC. It
// is as long as gRPC waits altogether.
const SilenceMax = keepaliveIdle + keepaliveTimeout

const (
	// The windows have space for several packed frames, so that throughput does not depend on
	// the round trip time. Setting them turns off gRPC's estimation, which costs a ping per
	// burst.
	streamWindowBytes = 8 << 20
	connWindowBytes   = 16 << 20
	// A packed frame of usual size takes one system call.
	ioBufferBytes = 128 << 10

	// connStreamsMax bounds the open calls of a connection, also refused ones whose status the client does not read. gRPC's clients
	// let further calls wait.
	connStreamsMax = 16 << 10
	// metadataBytesMax bounds the headers of a call.
	metadataBytesMax = 16 << 10

	// An idle connection to a node gets a ping after keepaliveIdle, and is closed if there is no answer
	// for keepaliveTimeout. gRPC allows clients no less than 10 s.
	keepaliveIdle    = 10 * time.Second
	keepaliveTimeout = 5 * time.Second
	// A server's pings keep an idle connection open through a load balancer. It waits long for the answer, so that a client
	// survives a pause. gRPC makes that timeout the TCP_USER_TIMEOUT of a bare *net.TCPConn only. A node's connections are
	// wrapped, and keep the one that package server gives them.
	serverKeepaliveIdle    = 20 * time.Second
	serverKeepaliveTimeout = 2 * time.Hour
	// Clients may ping this often. With gRPC's default of 5 minutes the server would close their
	// connections.
	keepaliveMinTime = 5 * time.Second

	// connectTimeout bounds one attempt to connect.
	connectTimeout = 3 * time.Second
)

// connectBackoff is the backoff between attempts to connect. gRPC's default grows to two
// minutes, in which calls fail although the node is back.
var connectBackoff = backoff.Config{BaseDelay: 100 * time.Millisecond, Multiplier: 1.6, Jitter: 0.2, MaxDelay: time.Second}

// ServerOptions returns the options of a node's gRPC server: the bound of frames, windows and
// keepalive. The caller adds credentials and limits.
func ServerOptions() []grpc.ServerOption {
	return []grpc.ServerOption{
		grpc.MaxRecvMsgSize(PeerFrameBytesMax),
		grpc.MaxConcurrentStreams(connStreamsMax),
		grpc.MaxHeaderListSize(metadataBytesMax),
		grpc.InitialWindowSize(streamWindowBytes),
		grpc.InitialConnWindowSize(connWindowBytes),
		grpc.ReadBufferSize(ioBufferBytes),
		grpc.WriteBufferSize(ioBufferBytes),
		grpc.KeepaliveParams(keepalive.ServerParameters{Time: serverKeepaliveIdle, Timeout: serverKeepaliveTimeout}),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: keepaliveMinTime, PermitWithoutStream: true}),
	}
}

// DialOptions returns the options of a connection to a node. The caller adds credentials.
// Proxies of the environment are not used: nodes are reached directly.
func DialOptions() []grpc.DialOption {
	return []grpc.DialOption{
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(PeerFrameBytesMax)),
		grpc.WithInitialWindowSize(streamWindowBytes),
		grpc.WithInitialConnWindowSize(connWindowBytes),
		grpc.WithReadBufferSize(ioBufferBytes),
		grpc.WithWriteBufferSize(ioBufferBytes),
		grpc.WithConnectParams(grpc.ConnectParams{Backoff: connectBackoff, MinConnectTimeout: connectTimeout}),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: keepaliveIdle, Timeout: keepaliveTimeout}),
		grpc.WithNoProxy(),
		grpc.WithDisableServiceConfig(),
		grpc.WithDisableRetry(), // callers know what may be repeated, gRPC does not
	}
}
