package dialer

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// fakeNetwork has a name with several addresses.
type fakeNetwork struct {
	addresses []string          // of the name
	answers   map[string]string // by address: "connects", "refuses"; otherwise it is silent

	mu     sync.Mutex
	asked  []string
	opened int
	closed int
}

type fakeConn struct {
	net.Conn
	address string
	network *fakeNetwork
}

func (c *fakeConn) Close() error {
	c.network.mu.Lock()
	defer c.network.mu.Unlock()
	c.network.closed++
	return nil
}

func (n *fakeNetwork) dialer(silence time.Duration) *Dialer {
	return &Dialer{Silence: silence,
		Lookup: func(_ context.Context, host string) ([]netip.Addr, bool, error) {
			if host != "nodes" {
				return nil, false, errors.New("no such host")
			}
			var ips []netip.Addr
			for _, a := range n.addresses {
				ips = append(ips, netip.MustParseAddr(a))
			}
			return ips, false, nil
		},
		Connect: func(ctx context.Context, address string) (net.Conn, error) {
			n.mu.Lock()
			n.asked = append(n.asked, address)
			n.mu.Unlock()
			host, _, _ := net.SplitHostPort(address)
			switch n.answers[host] {
			case "connects":
				n.mu.Lock()
				defer n.mu.Unlock()
				n.opened++
				return &fakeConn{address: address, network: n}, nil
			case "refuses":
				return nil, fmt.Errorf("%s refuses", address)
			}
			<-ctx.Done()
			return nil, ctx.Err()
		}}
}

// Whatever the order in which they are tried, the one address that works is found: at once behind
// those that refuse, and after a moment each behind those that are silent.
func TestOneOfSeveralAddressesWorks(t *testing.T) {
	for _, others := range []string{"refuses", "silent"} {
		for range 20 {
			n := &fakeNetwork{addresses: []string{"10.0.0.1", "10.0.0.2", "10.0.0.3"}, answers: map[string]string{"10.0.0.1": others, "10.0.0.2": others, "10.0.0.3": "connects"}}
			silence := time.Hour // refusals must not wait for it
			if others == "silent" {
				silence = time.Millisecond
			}
			conn, err := n.dialer(silence).Context(t.Context(), "nodes:7400")
			if err != nil || conn.(*fakeConn).address != "10.0.0.3:7400" {
				t.Fatalf("%s: %v, %v", others, conn, err)
			}
		}
	}
}

func TestEveryAddressFails(t *testing.T) {
	n := &fakeNetwork{addresses: []string{"10.0.0.1", "fd00::1"}, answers: map[string]string{"10.0.0.1": "refuses", "fd00::1": "refuses"}}
	_, err := n.dialer(time.Hour).Context(t.Context(), "nodes:7400")
	if err == nil || !strings.Contains(err.Error(), "10.0.0.1:7400 refuses") || !strings.Contains(err.Error(), "[fd00::1]:7400 refuses") {
		t.Errorf("%v", err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
	defer cancel()
	n.answers = nil
	if _, err := n.dialer(time.Millisecond).Context(ctx, "nodes:7400"); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("all are silent: %v", err)
	}
	if _, err := n.dialer(0).Context(t.Context(), "other:7400"); err == nil {
		t.Error("an unknown name")
	}
}

// An IP address is not looked up, and a later attempt at a name may begin with another node.
func TestOrderOfAddresses(t *testing.T) {
	n := &fakeNetwork{addresses: []string{"10.0.0.1", "10.0.0.2", "fd00::1"}, answers: map[string]string{"10.0.0.1": "connects", "10.0.0.2": "connects", "fd00::1": "connects", "10.0.0.9": "connects"}}
	first := map[string]bool{}
	for range 100 {
		conn, err := n.dialer(time.Hour).Context(t.Context(), "nodes:1")
		if err != nil {
			t.Fatal(err)
		}
		first[conn.(*fakeConn).address] = true
	}
	if len(first) != 2 || first["[fd00::1]:1"] {
		t.Errorf("the first addresses were %v", first)
	}
	if conn, err := n.dialer(time.Hour).Context(t.Context(), "10.0.0.9:1"); err != nil || conn.(*fakeConn).address != "10.0.0.9:1" {
		t.Errorf("%v, %v", conn, err)
	}
}

// A pod's name vanishes with the pod, whose address is then silent. The name returns with another address.
func TestStaleAddressDoesNotDelayTheNewOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := &fakeNetwork{answers: map[string]string{"10.0.0.2": "connects"}}
		d, returnsAt := n.dialer(silenceMax), time.Now().Add(time.Second)
		d.Lookup = func(context.Context, string) ([]netip.Addr, bool, error) {
			if time.Now().Before(returnsAt) {
				return []netip.Addr{netip.MustParseAddr("10.0.0.1")}, true, nil
			}
			return []netip.Addr{netip.MustParseAddr("10.0.0.2")}, false, nil
		}
		ctx, cancel := context.WithDeadline(t.Context(), returnsAt.Add(silenceMax))
		defer cancel()
		if _, err := d.Context(ctx, "pod:1"); err != nil || len(n.asked) != 2 {
			t.Errorf("after attempts at %v: %v", n.asked, err)
		}
	})
}
