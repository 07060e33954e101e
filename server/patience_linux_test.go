package server

import (
	"context"
	"net"
	"testing"
	"time"

	"golang.org/x/sys/unix"
	"google.golang.org/grpc"

	"github.com/kiloraft/kiloraft/api"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/internal/certs"
	"github.com/kiloraft/kiloraft/shard"
)

// userTimeoutOfPeer returns TCP_USER_TIMEOUT of the socket in this process that is connected to conn.
func userTimeoutOfPeer(t *testing.T, conn net.Conn) time.Duration {
	for fd := range 4096 {
		address, _ := unix.Getpeername(fd)
		if a, ok := address.(*unix.SockaddrInet4); ok && a.Port == conn.LocalAddr().(*net.TCPAddr).Port {
			return time.Duration(succeed(unix.GetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT))) * time.Millisecond
		}
	}
	t.Fatal("the server has no socket for the connection")
	return 0
}

func TestOnlyNodesAreGivenUpWhenTheyStopReading(t *testing.T) {
	n := startSecureServer(t)
	for role, want := range map[certs.Role]time.Duration{certs.Client: 0, certs.Node: api.UnacknowledgedMax} {
		socket := succeed(net.Dial("tcp", n.address))
		conn := succeed(grpc.NewClient("passthrough:///"+n.address, grpc.WithTransportCredentials(n.credentials(role)),
			grpc.WithContextDialer(func(context.Context, string) (net.Conn, error) { return socket, nil })))
		defer conn.Close()
		info := succeed(pb.NewClusterClient(conn).Info(t.Context(), &pb.InfoRequest{}))
		stream := succeed(api.OpenOperations(t.Context(), conn))
		handshake := shard.ClientHandshake{Cluster: shard.ClusterID(info.ClusterId), Node: shard.NodeID(info.NodeId), Session: 7, Stream: 1}
		succeed(0, stream.Send(shard.AppendClientHandshake(nil, handshake), nil))
		succeed(stream.Receive(shard.FrameBytesMax))
		if got := userTimeoutOfPeer(t, socket); got != want {
			t.Errorf("role %s has a user timeout of %v", role, got)
		}
	}
}
