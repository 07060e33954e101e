package listener

import (
	"io"
	"log/slog"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
)

func listenBounded(t *testing.T, all *Connections) *Port {
	l := succeed(net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)}))
	t.Cleanup(func() { _ = l.Close() })
	return &Port{Socket: l, All: all}
}

func succeed[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// The connection that has been silent for the longest time makes room for a new one.
func TestConnectionsAreBounded(t *testing.T) {
	all := NewConnections(2, 64<<20, slog.New(slog.DiscardHandler))
	port := listenBounded(t, all)
	connect := func() (client, server net.Conn) {
		client, err := net.Dial("tcp", port.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { client.Close() })
		if server, err = port.Accept(); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { server.Close() })
		return client, server
	}
	speak := func(client, server net.Conn) error {
		_, err := client.Write([]byte("x"))
		if err == nil {
			_, err = io.ReadFull(server, make([]byte, 1))
		}
		return err
	}
	busy, busyServer := connect()
	idle, _ := connect()
	if err := speak(busy, busyServer); err != nil { // now idle was heard before busy
		t.Fatal(err)
	}
	connect()
	_ = idle.SetReadDeadline(time.Now().Add(10 * time.Second))
	if _, err := idle.Read(make([]byte, 1)); err != io.EOF {
		t.Errorf("the idle connection was not closed: %v", err)
	}
	if err := speak(busy, busyServer); err != nil {
		t.Errorf("the busy connection was closed: %v", err)
	}
	if len(all.open) != 2 {
		t.Errorf("%d connections are open, at most 2 are allowed", len(all.open))
	}
}

// A caller that connects and says nothing does not hold up a server that stops.
func TestASilentConnectionEndsWithItsServer(t *testing.T) {
	all := NewConnections(10, 64<<20, slog.New(slog.DiscardHandler))
	port, other := listenBounded(t, all), listenBounded(t, all)
	rpc := grpc.NewServer(grpc.ConnectionTimeout(time.Hour))
	go func() { _ = rpc.Serve(port) }()
	for _, l := range []net.Listener{port, other} {
		c, err := net.Dial("tcp", l.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
	}
	if _, err := other.Accept(); err != nil {
		t.Fatal(err)
	}
	for open := 0; open < 2; time.Sleep(time.Millisecond) {
		all.mu.Lock()
		open = len(all.open)
		all.mu.Unlock()
	}
	stopped := make(chan struct{})
	go func() {
		rpc.GracefulStop()
		close(stopped)
	}()
	port.CloseConnections()
	select {
	case <-stopped:
	case <-time.After(20 * time.Second):
		t.Fatal("the server waits for a silent caller")
	}
	if len(all.open) != 1 {
		t.Errorf("%d connections are open, want that of the other port", len(all.open))
	}
}

func TestUnreadLastsWhileReadsFillTheirBuffer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, server := net.Pipe()
		c := &Connection{raw: server}
		c.admitted.Store(true)
		go func() { _, _ = client.Write(make([]byte, 35)) }()
		for i, want := range []time.Duration{0, time.Second, 2 * time.Second, 0} {
			time.Sleep(time.Second)
			_, err := c.Read(make([]byte, 10))
			if got := (localAddress{conn: c}).Unread(); err != nil || got != want {
				t.Errorf("read %d: %v, %v", i, got, err)
			}
		}
	})
}
