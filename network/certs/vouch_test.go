package certs

import (
	"crypto/tls"
	"log/slog"
	"net"
	"testing"

	"github.com/kiloraft/kiloraft/network/certs/certstest"
)

func TestVouching(t *testing.T) {
	ca, log := certstest.NewAuthority(t, "etcd"), slog.New(slog.DiscardHandler)
	member := func(ip string, anyAddress bool) *Source {
		c := ca.Issue(ip, certstest.Options{Server: true, IP: ip})
		s, err := OpenPeer(PeerConfig{CertFile: c.CertFile, KeyFile: c.KeyFile, AuthoritiesFile: ca.CertFile,
			AnyAddress: anyAddress}, log)
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
	here, elsewhere := member("127.0.0.1", false), member("192.0.2.1", false)
	vouched, direct := []string{"test", "kiloraft-relayed/1"}, []string{"test"}
	for name, c := range map[string]struct {
		relay, caller *Source
		protocols     []string // of the target
		accepted      bool
	}{
		"a member vouches":                {here, elsewhere, vouched, true},
		"the relay is not at its address": {elsewhere, elsewhere, vouched, false},
		"the relay has not checked":       {member("127.0.0.1", true), elsewhere, vouched, false},
		"the target takes no vouching":    {here, here, direct, true},
	} {
		t.Run(name, func(t *testing.T) {
			port, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			greet := Protocols{"test": func(conn net.Conn) { _, _ = conn.Write([]byte{1}); _ = conn.Close() }}
			target := tlsHandshaker{here, tls.RequireAndVerifyClientCert, c.protocols}
			defer listen(port, target, greet, log, HandshakeTimeout, handshakesMax).Close()
			ctx, address := t.Context(), port.Addr().String()
			conn, err := c.relay.DialVouching(ctx, address, func() (net.Conn, error) { return net.Dial("tcp", address) })
			if err == nil {
				defer conn.Close()
				conn, _, err = ForProtocol(c.caller.ClientCredentials(), "test").ClientHandshake(ctx, address, conn)
			}
			if err == nil {
				_, err = conn.Read(make([]byte, 1))
			}
			if (err == nil) != c.accepted {
				t.Errorf("the error is %v", err)
			}
		})
	}
}
