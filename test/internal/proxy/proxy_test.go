package proxy

import (
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"testing"
	"time"
)

// connection is a connection through a proxy.
type connection struct {
	proxy                *Proxy
	downstream, upstream net.Conn
}

// dial connects client 1 with node 2.
func dial(t testing.TB) *connection {
	t.Helper()
	listen := func() net.Listener {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		return l
	}
	l := &connection{proxy: New(2, rand.New(rand.NewPCG(1, 1)))}
	listener, own := listen(), listen()
	t.Cleanup(func() { _ = own.Close() })
	l.proxy.Serve(2, listener, func(int) (net.Conn, error) { return net.Dial("tcp", own.Addr().String()) }, func(net.Conn) int { return 1 })
	t.Cleanup(l.proxy.Close)
	near, err := net.Dial("tcp", listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	far, err := own.Accept()
	if err != nil {
		t.Fatal(err)
	}
	l.downstream, l.upstream = near, far
	t.Cleanup(func() { _ = near.Close(); _ = far.Close() })
	return l
}

func send(t *testing.T, c net.Conn, text string) {
	t.Helper()
	if _, err := c.Write([]byte(text)); err != nil {
		t.Fatal(err)
	}
}

// expect waits for a text.
func expect(t *testing.T, c net.Conn, text string) {
	t.Helper()
	_ = c.SetReadDeadline(time.Now().Add(30 * time.Second))
	got := make([]byte, len(text))
	if _, err := io.ReadFull(c, got); err != nil || string(got) != text {
		t.Fatalf("heard %q, %v; want %q", got, err, text)
	}
}

// expectNothing fails if any data arrives.
func expectNothing(t *testing.T, c net.Conn) {
	t.Helper()
	_ = c.SetReadDeadline(time.Now().Add(100 * time.Millisecond))
	if n, err := c.Read(make([]byte, 1)); n != 0 || !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatalf("heard %d bytes, %v", n, err)
	}
}

// Data on a link that is blocked in one direction arrives after the link opens. The other
// direction is not affected.
func TestBlockedLinkHoldsData(t *testing.T) {
	l := dial(t)
	send(t, l.downstream, "before")
	expect(t, l.upstream, "before")
	heal := l.proxy.Block([]Link{{1, 2}})
	again := l.proxy.Block([]Link{{1, 2}}) // by another fault
	send(t, l.downstream, "held")
	expectNothing(t, l.upstream)
	send(t, l.upstream, "back")
	expect(t, l.downstream, "back")
	if err := heal(); err != nil {
		t.Fatal(err)
	}
	expectNothing(t, l.upstream)
	if err := again(); err != nil {
		t.Fatal(err)
	}
	expect(t, l.upstream, "held")
}

// A blocked link holds back the end of a connection, like its data.
func TestBlockedLinkHoldsEndOfConnection(t *testing.T) {
	l := dial(t)
	heal := l.proxy.Block([]Link{{1, 2}})
	_ = l.downstream.Close()
	expectNothing(t, l.upstream)
	if err := heal(); err != nil {
		t.Fatal(err)
	}
	_ = l.upstream.SetReadDeadline(time.Now().Add(30 * time.Second))
	if _, err := l.upstream.Read(make([]byte, 1)); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatalf("the connection has not ended: %v", err)
	}
}

func TestDelayAppliesToEveryChunk(t *testing.T) {
	l := dial(t)
	const by = 150 * time.Millisecond
	heal := l.proxy.Delay([]Link{{1, 2}}, by)
	sent := time.Now()
	send(t, l.downstream, "late")
	expect(t, l.upstream, "late")
	if took := time.Since(sent); took < by {
		t.Errorf("it took %v", took)
	}
	if err := heal(); err != nil {
		t.Fatal(err)
	}
	if w := l.proxy.links[1][2]; w != (linkState{}) {
		t.Errorf("the way is left as %+v", w)
	}
}

// A link that loses everything breaks the connection at both ends.
func TestLossBreaksConnections(t *testing.T) {
	l := dial(t)
	l.proxy.Lose([]Link{{1, 2}}, 1)
	send(t, l.downstream, "lost")
	for _, end := range []net.Conn{l.downstream, l.upstream} {
		_ = end.SetReadDeadline(time.Now().Add(30 * time.Second))
		if _, err := end.Read(make([]byte, 1)); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("the connection lives: %v", err)
		}
	}
}

// On loopback the owner of the other end shows who has opened a connection.
func TestSocketOwner(t *testing.T) {
	l := dial(t)
	inode, err := socketInode(l.downstream.LocalAddr().(*net.TCPAddr), l.downstream.RemoteAddr().(*net.TCPAddr))
	if err != nil || !hasSocket(os.Getpid(), inode) {
		t.Errorf("socket %d is not this process's: %v", inode, err)
	}
	if hasSocket(os.Getppid(), inode) {
		t.Error("it is the parent's, too")
	}
}
