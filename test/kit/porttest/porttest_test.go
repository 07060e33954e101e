package porttest

import (
	"errors"
	"net"
	"syscall"
	"testing"
)

func listen(t *testing.T, address string) net.Listener {
	t.Helper()
	l, err := net.Listen("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	return l
}

// Without the reservation, dozens of these listeners get one of the ports.
func TestSystemDoesNotHandOutAReservedPort(t *testing.T) {
	reserved := map[string]bool{}
	for range 200 {
		reserved[Reserve(t)] = true
	}
	for range 2000 {
		l := listen(t, "127.0.0.1:0")
		_ = l.Close()
		if reserved[l.Addr().String()] {
			t.Fatalf("another listener got %v", l.Addr())
		}
	}
}

func TestServerMayStartAndRestartOnAReservedPort(t *testing.T) {
	address := Reserve(t)
	for range 2 {
		if _, err := net.Dial("tcp", address); !errors.Is(err, syscall.ECONNREFUSED) {
			t.Fatalf("without a server, a connection gives %v", err)
		}
		_ = listen(t, address).Close()
	}
}
