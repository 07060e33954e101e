package certs

import (
	"context"
	"crypto/x509"
	"net"
	"net/netip"
	"testing"
	"testing/synctest"
)

// fakeDNS has one name for the caller in each direction. It never answers other questions.
type fakeDNS struct{ forward, back string }

var callerAddress = netip.MustParseAddrPort("192.0.2.1:1")

func (d fakeDNS) LookupAddr(ctx context.Context, _ string) ([]string, error) {
	if d.back == "" || ctx.Err() != nil {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	return []string{d.back}, nil
}

func (d fakeDNS) LookupHost(ctx context.Context, host string) ([]netip.Addr, bool, error) {
	if host != d.forward || ctx.Err() != nil {
		<-ctx.Done()
		return nil, false, ctx.Err()
	}
	return []netip.Addr{callerAddress.Addr()}, false, nil
}

func TestCallersAreMatchedAsByEtcd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, c := range []struct {
			name     string
			dns      fakeDNS
			admitted bool
		}{
			{"a.corp.test", fakeDNS{forward: "a.corp.test"}, true},
			{"a.corp.test", fakeDNS{back: "a.corp.test."}, true},
			{"*.corp.test", fakeDNS{back: "A.Corp.test"}, true},
			{"*.corp.test", fakeDNS{back: "a.eu.corp.test."}, true},
			{"*.corp.test", fakeDNS{back: "corp.test."}, false},
			{"*.corp.test", fakeDNS{back: "a.othercorp.test."}, false},
			{"a.corp.test", fakeDNS{forward: "b.corp.test", back: "b.a.corp.test."}, false},
		} {
			ctx, cancel := context.WithTimeout(t.Context(), HandshakeTimeout)
			cert := &x509.Certificate{DNSNames: []string{"unanswered.test", c.name}}
			err := checkCallerAddress(ctx, c.dns, cert, net.TCPAddrFromAddrPort(callerAddress))
			cancel()
			if (err == nil) != c.admitted {
				t.Errorf("%s with %+v: %v", c.name, c.dns, err)
			}
		}
	})
}
