package porttest

import "net"

// Hold is Reserve for callers without a testing.TB. The address belongs to the caller until it calls release, which
// it must keep: the garbage collector closes forgotten sockets.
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
