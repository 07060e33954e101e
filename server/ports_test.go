package server

import (
	"log/slog"
	"net"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/test/bufconn"
)

// bufferProbe is a listener whose connections report the size of the buffer into which the server reads frames.
type bufferProbe struct {
	*bufconn.Listener
	size chan int
}

func (l bufferProbe) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	return probedConn{conn, l.size}, err
}

type probedConn struct {
	net.Conn
	size chan<- int
}

func (c probedConn) Read(p []byte) (int, error) {
	const preface = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" // gRPC reads it without a buffer
	if len(p) == len(preface) {
		return copy(p, preface), nil
	}
	c.size <- len(p)
	return 0, net.ErrClosed
}

func TestIdleConnectionsHoldSmallBuffers(t *testing.T) {
	insecure := succeed(openSecurity("", "", nil, slog.New(slog.DiscardHandler)))
	etcd := func(tls bool) *grpc.Server {
		return (&server{etcdPort: &etcdPort{sockets: []etcdSocket{{tls: tls}}}}).newEtcdRPC(refuseOtherService)
	}
	cluster := grpc.NewServer(insecure.serverOptions()...)
	for rpc, most := range map[*grpc.Server]int{cluster: 32 << 10, etcd(false): 32 << 10, etcd(true): 4 << 10} {
		l := bufferProbe{bufconn.Listen(1 << 10), make(chan int, 1)}
		go func() { _ = rpc.Serve(l) }()
		defer rpc.Stop()
		defer succeed(l.Dial()).Close()
		if size := <-l.size; size > most {
			t.Errorf("the buffer has %d bytes, want at most %d", size, most)
		}
	}
}

func TestStrangersFitTheContainer(t *testing.T) {
	for want, c := range map[int]Config{
		512 << 20: {}, 224 << 20: {MemoryBytes: 224 << 20, CallBytesMax: 364 << 20},
		200 << 20: {CallBytesMax: 200 << 20}, 48 << 20: {CallBytesMax: 1},
	} {
		if got := c.strangerBytes(); got != want {
			t.Errorf("%d bytes, want %d", got, want)
		}
	}
}
