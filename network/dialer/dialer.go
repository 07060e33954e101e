package dialer

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"syscall"
	"time"

	"google.golang.org/grpc"

	"github.com/kiloraft/kiloraft/api"
	"github.com/kiloraft/kiloraft/network/dnscache"
	"github.com/kiloraft/kiloraft/network/retry"
)

// silenceMax is how long an address has to accept the connection before the next one is tried, too.
const silenceMax = 300 * time.Millisecond

// Dialer has what Context takes from the system, so that tests can replace it.
type Dialer struct {
	// Lookup returns the addresses of a host, the preferred family first. They are stale if DNS has failed.
	Lookup func(ctx context.Context, host string) (ips []netip.Addr, stale bool, err error)
	// Connect connects to an IP address and port.
	Connect func(ctx context.Context, address string) (net.Conn, error)
	// Silence is how long an address may be silent until the next one is tried, too.
	Silence time.Duration
}

var system = Dialer{
	Lookup: dnscache.System(nil).LookupHost,
	Connect: func(ctx context.Context, address string) (net.Conn, error) {
		return (&net.Dialer{Control: SetUserTimeout}).DialContext(ctx, "tcp", address)
	},
	Silence: silenceMax,
}

// From returns a Dialer whose connections come from a local address. The system chooses one if that is the zero value,
// is of the other family, or is not this machine's. Warnings about DNS go to log, or to slog.Default if that is nil.
func From(local netip.Addr, log *slog.Logger) *Dialer {
	d := system
	d.Lookup = dnscache.System(log).LookupHost
	if !local.IsValid() {
		return &d
	}
	bound := net.Dialer{Control: SetUserTimeout, LocalAddr: net.TCPAddrFromAddrPort(netip.AddrPortFrom(local, 0))}
	d.Connect = func(ctx context.Context, address string) (net.Conn, error) {
		conn, err := bound.DialContext(ctx, "tcp", address)
		if errors.Is(err, syscall.EADDRNOTAVAIL) || errors.As(err, new(*net.AddrError)) {
			return system.Connect(ctx, address)
		}
		return conn, err
	}
	return &d
}

// Options returns api.DialOptions for connections that are made by Context. The target must begin
// with "passthrough:///". The caller adds credentials.
func Options() []grpc.DialOption {
	return append(api.DialOptions(), grpc.WithContextDialer(Context))
}

// Context connects to host:port. It fails when every address has failed, or when ctx ends.
func Context(ctx context.Context, address string) (net.Conn, error) {
	return system.Context(ctx, address)
}

// Context connects to host:port; see the package's Context.
func (d *Dialer) Context(ctx context.Context, address string) (net.Conn, error) {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}
	if _, err := netip.ParseAddr(host); err == nil || host == "" {
		return d.Connect(ctx, address)
	}
	for {
		conn, moved, err := d.dialHost(ctx, host, port)
		if err == nil || !moved {
			return conn, err
		}
	}
}

// dialHost connects to one of a host's addresses. A stale address may be silent because the host has left it, as when
// a pod is replaced. So the attempt ends as soon as DNS has a new address, which moved reports.
func (d *Dialer) dialHost(ctx context.Context, host, port string) (conn net.Conn, moved bool, err error) {
	ips, stale, err := d.Lookup(ctx, host)
	if err != nil {
		return nil, false, err
	}
	if len(ips) == 0 {
		return nil, false, fmt.Errorf("%s has no address", host)
	}
	shufflePreferred(ips)
	addresses := make([]string, len(ips))
	for i, ip := range ips {
		addresses[i] = net.JoinHostPort(ip.Unmap().String(), port)
	}
	racing, cancel := context.WithCancel(ctx)
	defer cancel()
	if stale {
		go func() {
			defer cancel()
			d.awaitNewAddress(racing, host, ips)
		}()
	}
	conn, err = d.race(racing, addresses)
	return conn, racing.Err() != nil && ctx.Err() == nil, err
}

// awaitNewAddress returns when a host has an address besides the old ones, or when ctx ends.
func (d *Dialer) awaitNewAddress(ctx context.Context, host string, old []netip.Addr) {
	for retry.Sleep(ctx, d.Silence) == nil {
		ips, _, _ := d.Lookup(ctx, host)
		if slices.ContainsFunc(ips, func(ip netip.Addr) bool { return !slices.Contains(old, ip) }) {
			return
		}
	}
}

// shufflePreferred shuffles the addresses of the first one's family. If the first node of a name
// accepts connections and does not serve, a later attempt begins with another node.
func shufflePreferred(ips []netip.Addr) {
	preferred := 1
	for preferred < len(ips) && ips[preferred].Unmap().Is4() == ips[0].Unmap().Is4() {
		preferred++
	}
	rand.Shuffle(preferred, func(i, j int) { ips[i], ips[j] = ips[j], ips[i] })
}

type attempt struct {
	conn net.Conn
	err  error
}

// race begins an attempt for one address after the other: the next one when an attempt has failed,
// or when the last one has been silent for a while. It returns the first connection, and closes
// those that come later.
func (d *Dialer) race(ctx context.Context, addresses []string) (net.Conn, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	ended := make(chan attempt, len(addresses))
	begun, failed := 0, 0
	var errs []error
	silence := time.NewTimer(0)
	defer silence.Stop()
	for failed < len(addresses) {
		select {
		case <-silence.C:
		case a := <-ended:
			if a.err == nil {
				go closeLater(ended, begun-failed-1)
				return a.conn, nil
			}
			failed++
			errs = append(errs, a.err)
		}
		if begun < len(addresses) {
			address := addresses[begun]
			go func() {
				conn, err := d.Connect(ctx, address)
				ended <- attempt{conn, err}
			}()
			begun++
			silence.Reset(d.Silence)
		}
	}
	return nil, errors.Join(errs...)
}

// closeLater closes the connections of the other attempts, which end soon because their context
// has ended.
func closeLater(ended <-chan attempt, count int) {
	for range count {
		if a := <-ended; a.err == nil {
			_ = a.conn.Close()
		}
	}
}
