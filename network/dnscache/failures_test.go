package dnscache

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"testing"
	"time"

	"golang.org/x/net/dns/dnsmessage"

	"github.com/kiloraft/kiloraft/test/kit/dnstest"
)

var failures = map[string]dnsmessage.RCode{"SERVFAIL": dnsmessage.RCodeServerFailure,
	"REFUSED": dnsmessage.RCodeRefused, "NOTIMP": dnsmessage.RCodeNotImplemented, "NXDOMAIN": dnsmessage.RCodeNameError}

// script sets the responses for a host: an address, a key of failures, or "" for no records. The response for AAAA
// arrives last, so Go reports its error.
func script(host, a, aaaa string) {
	nameServer.Script(host, func(kind dnsmessage.Type) ([]netip.Addr, dnsmessage.RCode) {
		text := a
		if kind == dnsmessage.TypeAAAA {
			text = aaaa
			time.Sleep(20 * time.Millisecond)
		}
		if ip, err := netip.ParseAddr(text); err == nil {
			return []netip.Addr{ip}, dnsmessage.RCodeSuccess
		}
		return nil, failures[text]
	})
}

// outcome returns the addresses of a host, "deleted" or "failed".
func outcome(t *testing.T, host string, last ...string) string {
	var known []netip.Addr
	for _, text := range last {
		known = append(known, netip.MustParseAddr(text))
	}
	ips, err := lookupHost(t.Context(), host, known)
	switch {
	case isNotFound(err):
		return "deleted"
	case err != nil:
		return "failed"
	}
	slices.SortFunc(ips, netip.Addr.Compare)
	return fmt.Sprint(ips)
}

func TestOnlyADefiniteResponseRemovesAddresses(t *testing.T) {
	const host, v4, v6 = "failing" + dnstest.Domain, "127.0.0.1", "::1"
	for _, c := range []struct {
		last          []string
		a, aaaa, want string
	}{
		{[]string{v4}, "SERVFAIL", "", "failed"},
		{[]string{v4}, "REFUSED", "", "failed"},
		{[]string{v4}, "SERVFAIL", "NXDOMAIN", "failed"},
		{[]string{v4}, "NXDOMAIN", "NXDOMAIN", "deleted"},
		{[]string{v4}, "", "", "deleted"},
		{[]string{v6}, "SERVFAIL", "NXDOMAIN", "deleted"},
		{[]string{v4, v6}, "REFUSED", v6, "failed"},
		{[]string{v4, v6}, v4, "REFUSED", "failed"},
		{[]string{v4, v6}, v4, "NOTIMP", "failed"},
		{[]string{v4, v6}, v4, "", "[127.0.0.1]"},
		{[]string{v4, "127.0.0.2"}, v4, "SERVFAIL", "[127.0.0.1]"}, // AAAA has never worked
	} {
		script(host, c.a, c.aaaa)
		if got := outcome(t, host, c.last...); got != c.want {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}

func TestARefusalOverUDPIsATemporaryError(t *testing.T) {
	server, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()
	go func() {
		for buffer := make([]byte, 1500); ; {
			n, client, err := server.ReadFrom(buffer)
			var m dnsmessage.Message
			if err != nil || m.Unpack(buffer[:n]) != nil {
				return
			}
			m.Response, m.RCode = true, dnsmessage.RCodeRefused
			response, _ := m.Pack()
			_, _ = server.WriteTo(response, client)
		}
	}()
	r := strict(&net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
		return net.Dial("udp", server.LocalAddr().String())
	}})
	_, err = r.LookupNetIP(t.Context(), "ip4", "refused"+dnstest.Domain+".")
	if failure, ok := errors.AsType[*net.DNSError](err); !ok || !failure.IsTemporary || failure.IsTimeout {
		t.Errorf("got %#v", err)
	}
}
