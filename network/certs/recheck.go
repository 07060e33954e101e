package certs

// A handshake proves only that a certificate was valid at that time, and a connection may last for months.
//
// Invariant: a connection ends within checkEvery + leaveTimeout after the other side's certificate has stopped verifying
// with the Source's current files and clock.
//
// Most such connections are innocent: their owner has renewed its certificate since the handshake. So a caller is first
// asked to leave (leave.go), and has leaveTimeout to finish its requests while it sends new ones on a new connection.

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// leaveTimeout is how long a connection stays open after its certificate was found invalid.
const leaveTimeout = 3 * time.Second

// recheckedConn is a connection below TLS. Its Source has it from the end of the handshake until Close.
type recheckedConn struct {
	net.Conn
	source *Source

	leaving  atomic.Bool
	goAway   atomic.Pointer[goAwayConn] // nil unless gRPC's server has the connection
	ownUntil time.Time                  // when this side's certificate expires, if the other side rechecks it

	// These belong to Source.recheck once the connection is added.
	chain   []*x509.Certificate // as the other side has shown it
	usage   x509.ExtKeyUsage
	verdict verdict
}

// verdict is the result of a verification. It holds for one bundle, and until a time.
type verdict struct {
	bundle  *bundle
	until   time.Time
	problem string // "": the certificate is valid
}

// openConns are the connections that a Source rechecks. The ports' limits bound them.
type openConns struct {
	mu        sync.Mutex
	all       map[*recheckedConn]struct{}
	scheduled bool // a recheck is due or under way
}

// verified begins to recheck a connection whose handshake has used a bundle. A connection without a verified
// certificate has nothing to lose.
func (c *recheckedConn) verified(state tls.ConnectionState, b *bundle, usage x509.ExtKeyUsage) {
	if len(state.VerifiedChains) == 0 {
		return
	}
	c.chain, c.usage = state.PeerCertificates, usage
	c.verdict = verdict{bundle: b, until: validUntil(state.VerifiedChains)}
	open := &c.source.open
	open.mu.Lock()
	defer open.mu.Unlock()
	if open.all == nil {
		open.all = map[*recheckedConn]struct{}{}
	}
	open.all[c] = struct{}{}
	if !open.scheduled {
		open.scheduled = true
		time.AfterFunc(checkEvery, c.source.recheckPeriodically)
	}
}

// Close implements net.Conn.
func (c *recheckedConn) Close() error {
	c.source.open.remove(c)
	return c.Conn.Close()
}

func (o *openConns) remove(c *recheckedConn) {
	o.mu.Lock()
	defer o.mu.Unlock()
	delete(o.all, c)
}

func (o *openConns) list() []*recheckedConn {
	o.mu.Lock()
	defer o.mu.Unlock()
	return slices.Collect(maps.Keys(o.all))
}

// recheckPeriodically ends with the last connection, so a Source needs no Close.
func (s *Source) recheckPeriodically() {
	s.recheck()
	s.open.mu.Lock()
	defer s.open.mu.Unlock()
	if s.open.scheduled = len(s.open.all) > 0; s.open.scheduled {
		time.AfterFunc(checkEvery, s.recheckPeriodically)
	}
}

// recheck ends the connections whose certificates are no longer valid. It verifies a chain only after a reload or an
// expiry, and once for all connections that have shown it.
func (s *Source) recheck() {
	conns := s.open.list()
	if len(conns) == 0 {
		return
	}
	b, now := s.bundle(), s.now()
	verdicts := map[string]verdict{}
	var ended []*recheckedConn
	for _, c := range conns {
		if c.verdict.bundle != b || now.After(c.verdict.until) {
			key := c.chainKey()
			if _, known := verdicts[key]; !known {
				verdicts[key] = b.verify(c.chain, c.usage, now)
			}
			c.verdict = verdicts[key]
		}
		switch {
		case c.verdict.problem != "":
			ended = append(ended, c)
			s.open.remove(c)
			c.askToLeave()
			time.AfterFunc(leaveTimeout, func() { _ = c.Close() })
		case !c.ownUntil.IsZero() && now.After(c.ownUntil) && now.Before(b.cert.Leaf.NotAfter):
			c.askToLeave() // the caller is about to close it, and cannot stop its own requests first
		}
	}
	if len(ended) > 0 {
		s.log.Info("closing connections whose certificates are no longer valid; those with renewed ones will reconnect",
			"connections", len(ended), "first", ended[0].RemoteAddr(), "reason", ended[0].verdict.problem)
	}
}

// chainKey is equal for connections that get the same verdict.
func (c *recheckedConn) chainKey() string {
	key := []byte{byte(c.usage)}
	for _, cert := range c.chain {
		key = append(key, cert.Raw...)
	}
	return string(key)
}

// verify repeats those checks of a handshake that depend on the files or the time.
func (b *bundle) verify(chain []*x509.Certificate, usage x509.ExtKeyUsage, now time.Time) verdict {
	leaf := chain[0]
	chains, err := leaf.Verify(x509.VerifyOptions{Roots: b.roots, Intermediates: poolOf(chain[1:]), CurrentTime: now,
		KeyUsages: []x509.ExtKeyUsage{usage}})
	v := verdict{bundle: b, until: validUntil(chains)}
	if err != nil {
		v.problem = fmt.Sprintf("the certificate of %v %s", IdentityOf(leaf), problemOf(err, leaf, now))
	} else if err := b.revoked.check(chains); err != nil {
		v.problem = err.Error()
	}
	return v
}

// validUntil returns when the last of the chains expires.
func validUntil(chains [][]*x509.Certificate) (until time.Time) {
	for _, chain := range chains {
		first := slices.MinFunc(chain, func(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) })
		if first.NotAfter.After(until) {
			until = first.NotAfter
		}
	}
	return until
}
