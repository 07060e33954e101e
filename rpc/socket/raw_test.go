package socket

import (
	"bytes"
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"testing"
	"time"
)

func connect(t *testing.T) (near net.Conn, far *net.TCPConn) {
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	if near, err = net.Dial("tcp", l.Addr().String()); err != nil {
		t.Fatal(err)
	}
	if far, err = l.AcceptTCP(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = near.Close(), far.Close() })
	return near, far
}

func TestWritesStayWholeThroughAFullBuffer(t *testing.T) {
	near, far := connect(t)
	if err := near.(*net.TCPConn).SetWriteBuffer(64 << 10); err != nil {
		t.Fatal(err)
	}
	const writers, unit = 16, 30_000 // the larger writes are not raw
	sender, receiver := Raw(near), Raw(far)
	var all sync.WaitGroup
	for i := 1; i <= writers; i++ {
		all.Go(func() {
			if n, err := sender.Write(bytes.Repeat([]byte{byte(i)}, i*unit)); n != i*unit || err != nil {
				t.Errorf("wrote %d of %d bytes: %v", n, i*unit, err)
			}
		})
	}
	go func() {
		all.Wait()
		_ = sender.Close()
	}()
	got, err := io.ReadAll(receiver)
	if err != nil || len(got) != unit*writers*(writers+1)/2 {
		t.Fatalf("read %d bytes: %v", len(got), err)
	}
	for whole := true; len(got) > 0; {
		if got, whole = bytes.CutPrefix(got, bytes.Repeat(got[:1], int(got[0])*unit)); !whole {
			t.Fatalf("write %d is mixed with another one", got[0])
		}
	}
}

func TestErrorsAreThoseOfPackageNet(t *testing.T) {
	for want, cause := range map[error]func(near net.Conn, far *net.TCPConn) error{
		os.ErrDeadlineExceeded: func(near net.Conn, _ *net.TCPConn) error { return near.SetDeadline(time.Now().Add(time.Millisecond)) },
		net.ErrClosed:          func(near net.Conn, _ *net.TCPConn) error { return near.Close() },
		syscall.ECONNRESET:     func(_ net.Conn, far *net.TCPConn) error { return errors.Join(far.SetLinger(0), far.Close()) },
	} {
		near, far := connect(t)
		near = Raw(near)
		if err := cause(near, far); err != nil {
			t.Fatal(err)
		}
		_, err := near.Read(make([]byte, 1))
		op, ok := err.(*net.OpError)
		if !ok || op.Op != "read" || !errors.Is(err, want) || op.Timeout() != (want == os.ErrDeadlineExceeded) {
			t.Errorf("read: %v, want %v", err, want)
		}
		for err = nil; err == nil; { // the deadline of writes may come a moment later
			_, err = near.Write([]byte{1})
		}
		if !errors.Is(err, want) && !errors.Is(err, syscall.EPIPE) {
			t.Errorf("write: %v, want %v", err, want)
		}
	}
}
