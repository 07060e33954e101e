package certs

// A connection outlasts its certificates, so their expiry goes unnoticed until the next handshake. This file tells a
// node about the certificates on the other side of its connections while there is still time to act.

import (
	"cmp"
	"crypto/x509"
	"maps"
	"net"
	"slices"
	"time"
)

// ExpiringClient is a certificate that is due for a warning, and on which connected clients depend. The clients may
// have renewed it since their handshakes.
type ExpiringClient struct {
	Expiry               // without a File
	Connections int      // at least 1
	Address     net.Addr // of one of them
}

// ExpiringClients returns the certificates of connected clients that are due for a warning, the earliest first.
// Short-lived ones come last. It omits nodes, which report their own certificates, and the Source's Expiries.
func (s *Source) ExpiringClients() []ExpiringClient {
	if s.peers != nil {
		return nil
	}
	own, now, found := s.Expiries(), s.now(), map[Expiry]ExpiringClient{}
	s.open.each(func(c *recheckedConn) {
		e := c.verdict.expiry
		if now.Before(e.WarningAt) || IdentityOf(c.chain[0]).Role == Node {
			return
		}
		if !slices.ContainsFunc(own, func(o Expiry) bool { return o.Name == e.Name && o.At.Equal(e.At) }) {
			found[e] = ExpiringClient{e, found[e].Connections + 1, c.RemoteAddr()}
		}
	})
	rank := map[bool]int{true: 1}
	return slices.SortedFunc(maps.Values(found), func(a, b ExpiringClient) int {
		return cmp.Or(rank[a.IsShortLived]-rank[b.IsShortLived], a.At.Compare(b.At), cmp.Compare(a.Name, b.Name))
	})
}

// HandshakesMayFailSoon reports whether a certificate of the Source, or of a node that it has called, is critical or
// has expired.
func (s *Source) HandshakesMayFailSoon() bool {
	now := s.now()
	critical := slices.ContainsFunc(s.Expiries(), func(e Expiry) bool { return e.isCritical(now) })
	s.open.each(func(c *recheckedConn) {
		critical = critical || (c.usage == x509.ExtKeyUsageServerAuth && c.verdict.expiry.isCritical(now))
	})
	return critical
}

func (e Expiry) isCritical(now time.Time) bool { return !now.Before(e.CriticalAt) }
