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
	address, release, err := Hold()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(release)
	return address
}

// Hold is Reserve for examples and for the programs under test/. The address belongs to the caller
// until it calls release, which it must keep: the garbage collector closes forgotten sockets.
func Hold() (address string, release func(), err error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", nil, err
	}
	defer l.Close()
	dialed, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		return "", nil, err
	}
	accepted, err := l.Accept()
	if err != nil {
		_ = dialed.Close()
		return "", nil, err
	}
	return l.Addr().String(), func() { _, _ = dialed.Close(), accepted.Close() }, nil
}
