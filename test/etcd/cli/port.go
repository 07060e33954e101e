package cli

import (
	"net"
	"sync"
)

// heldPorts keeps the connections of ReservePort from the garbage collector, which would close them.
var heldPorts sync.Map

// ReservePort returns an address on a loopback host that belongs to this process until it ends. An accepted
// connection holds the port, as in Kiloraft's internal/porttest, which this module cannot import.
func ReservePort(host string) (string, error) {
	l, err := net.Listen("tcp", host+":0")
	if err != nil {
		return "", err
	}
	defer l.Close()
	dialed, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		return "", err
	}
	accepted, err := l.Accept()
	heldPorts.Store(dialed, accepted)
	return l.Addr().String(), err
}
