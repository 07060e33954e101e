package certs

// A relayed connection comes from the relay's address, so it would fail checkCallerAddress. But the relay has made that
// check when it accepted the caller. It vouches for that by a handshake of its own with the target, for
// vouchedProtocol. The caller's handshake travels inside, and gets every check but that of the address.
//
// Invariant: the outermost handshake of every connection passes the check of the address. It is not enough to call from
// a member's machine, where other programs run too.

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"slices"

	"github.com/kiloraft/kiloraft/shard"
)

// vouchedProtocol is the name in ALPN of a connection that carries another one.
const vouchedProtocol = "kiloraft-relayed/1"

// checksAddresses reports whether the Source, which may be nil, applies checkCallerAddress.
func (s *Source) checksAddresses() bool { return s != nil && s.peers != nil && !s.peers.AnyAddress }

// DialVouching returns a connection of dial, on which to relay a caller that the Source has accepted to the node at an
// address. A Source that is nil, or does not check addresses, vouches for nothing.
func (s *Source) DialVouching(ctx context.Context, address string, dial func() (net.Conn, error)) (net.Conn, error) {
	raw, err := dial()
	if err != nil || !s.checksAddresses() {
		return raw, err
	}
	conn, _, err := ForProtocol(s.ClientCredentials(), vouchedProtocol).ClientHandshake(ctx, address, raw)
	if errors.As(err, new(*shard.DeniedError)) {
		return dial() // a node without a peer certificate does not offer the protocol, and may still accept the caller
	}
	if err != nil {
		return nil, err
	}
	return vouchedConn{conn, conn.(*clientConn).raw}, nil
}

// vouchedConn is closed without TLS's alert, which would wait for a node that does not read.
type vouchedConn struct {
	net.Conn
	raw *recheckedConn
}

// Close implements net.Conn.
func (c vouchedConn) Close() error { return c.raw.Close() }

// acceptVouched completes the caller's handshake inside that of its relay.
func (h tlsHandshaker) acceptVouched(ctx context.Context, b *bundle, relay vouchedConn) (net.Conn, string, error) {
	protocols := slices.DeleteFunc(slices.Clone(h.protocols), func(p string) bool { return p == vouchedProtocol })
	config := b.serverConfig(tls.RequireAndVerifyClientCert, protocols)
	config.VerifyConnection = b.checkMember
	rechecked := &recheckedConn{Conn: relay, source: h.source}
	conn, protocol, err := acceptTLS(ctx, rechecked, b, config)
	if err != nil {
		h.source.open.remove(relay.raw) // the Listener closes only the socket
	}
	return conn, protocol, err
}
