package porttest

import (
	"net"
	"testing"
)

// Reserve returns a loopback address, as host:port, that belongs to the test until it ends.
// Connections to it are refused unless the test starts a server there. It takes two file
// descriptors, and fails the test if there is no port or descriptor left.
func Reserve(t testing.TB) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	hold := func(c net.Conn, err error) {
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = c.Close() })
	}
	hold(net.Dial("tcp", l.Addr().String()))
	hold(l.Accept())
	return l.Addr().String()
}
