package dialer

import (
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/kiloraft/kiloraft/api"
)

// echoRelay relays to a node that sends everything back.
type echoRelay struct{}

func (echoRelay) Connect(_ api.RelayTarget, s *api.RawStream) (err error) {
	var pool api.FramePool
	for frame := []byte{api.RelayConnected}; err == nil; {
		if err = s.Send(append(pool.Buffer(), frame...), &pool); err == nil {
			frame, err = s.Receive(api.RelayFrameBytesMax)
		}
	}
	return err
}

func openEchoTunnel(t *testing.T) *Tunnel {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer(api.ServerOptions()...)
	api.RegisterRelay(server, echoRelay{})
	go func() { _ = server.Serve(listener) }()
	t.Cleanup(server.Stop)
	relay, err := grpc.NewClient(listener.Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = relay.Close() })
	tunnel, err := OpenTunnel(t.Context(), relay, api.RelayTarget{Cluster: [16]byte{1}, Node: 2}, TunnelEvents{})
	if err != nil {
		t.Fatal(err)
	}
	return tunnel
}

// The transport of raft messages lets a read deadline pass several times before it takes a node for silent.
func TestTunnelOutlivesAReadDeadline(t *testing.T) {
	tunnel, got := openEchoTunnel(t), make([]byte, 5)
	for range 2 {
		_ = tunnel.SetReadDeadline(time.Now().Add(time.Millisecond))
		for range 2 { // a deadline that has passed stays so
			if _, err := tunnel.Read(got); !errors.Is(err, os.ErrDeadlineExceeded) {
				t.Fatalf("a read without data: %v", err)
			}
		}
		_ = tunnel.SetReadDeadline(time.Now().Add(time.Minute))
		if _, err := tunnel.Write([]byte("alive")); err != nil {
			t.Fatal(err)
		}
		if _, err := io.ReadFull(tunnel, got); err != nil || string(got) != "alive" {
			t.Fatalf("read %q, %v", got, err)
		}
	}
	time.AfterFunc(time.Millisecond, func() { _ = tunnel.Close() })
	if _, err := tunnel.Read(got); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("a read that Close has ended: %v", err)
	}
}
