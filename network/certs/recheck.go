package certs

// A handshake proves only that a certificate was trusted at that time, and a connection may last for months.
//
// Invariant: a connection ends within checkEvery + leaveTimeout after the Source's files have stopped trusting the
// other side's certificate, because they lack its authority or revoke it. The passing of time ends no connection.
//
// An expiry is nobody's decision, and usually means that a renewal was forgotten. To end connections then would stop a
// whole cluster at once, so only handshakes check dates, as in etcd.
//
// Most connections that lose their authority are innocent: their owner has a new certificate by then. So a caller is
// first asked to leave (leave.go), and has leaveTimeout to finish its requests while it opens a new connection.

import (
	"cmp"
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

	leaving atomic.Bool
	goAway  atomic.Pointer[goAwayConn] // nil unless gRPC's server has the connection

	// Once the connection is added, only Source.recheck changes verdict, under openConns.mu.
	chain   []*x509.Certificate // as the other side has shown it
	usage   x509.ExtKeyUsage
	verdict verdict
}

// verdict is the result of a verification. It holds for one bundle.
type verdict struct {
	bundle  *bundle
	expiry  Expiry // when a new handshake with the certificate would fail; only without a problem
	problem string // "": the certificate is valid

	authority *x509.Certificate // at which its chain ends; only without a problem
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
	c.verdict = b.accepted(state.VerifiedChains)
	defer c.closeIfRevoked() // the list may have changed during the handshake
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

// each calls a function that does not block for each connection.
func (o *openConns) each(call func(*recheckedConn)) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for c := range o.all {
		call(c)
	}
}

func (o *openConns) setVerdict(c *recheckedConn, v verdict) {
	o.mu.Lock()
	defer o.mu.Unlock()
	c.verdict = v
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

// recheck ends the connections whose certificates are no longer trusted. It verifies a chain only after a reload, and
// once for all connections that have shown it.
func (s *Source) recheck() {
	conns := s.open.list()
	if len(conns) == 0 {
		return
	}
	b := s.bundle()
	verdicts := map[string]verdict{}
	var ended []*recheckedConn
	for _, c := range conns {
		if c.verdict.bundle == b {
			continue
		}
		key := c.chainKey()
		v, known := verdicts[key]
		if !known {
			v = b.verify(c.chain, c.usage)
			verdicts[key] = v
		}
		if v.problem == "" {
			s.open.setVerdict(c, v)
			continue
		}
		s.open.remove(c)
		c.verdict = v
		ended = append(ended, c)
		c.askToLeave()
		time.AfterFunc(leaveTimeout, func() { _ = c.Close() })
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

// verify repeats those checks of a handshake that depend on the files, and ignores all dates.
//
// Package x509 always checks dates, so it gets copies of the certificates that are valid now. To pass it the time of
// the handshake instead would reject an authority that has been renewed with the same key since then.
func (b *bundle) verify(chain []*x509.Certificate, usage x509.ExtKeyUsage) verdict {
	now, originals := time.Now(), map[*x509.Certificate]*x509.Certificate{}
	validNow := func(c *x509.Certificate) *x509.Certificate {
		undated := *c
		undated.NotBefore, undated.NotAfter = now, now
		originals[&undated] = c
		return &undated
	}
	options := x509.VerifyOptions{Intermediates: x509.NewCertPool(), CurrentTime: now,
		KeyUsages: []x509.ExtKeyUsage{usage}}
	for _, c := range chain[1:] {
		options.Intermediates.AddCert(validNow(c))
	}
	if b.roots != nil {
		options.Roots = x509.NewCertPool()
		for _, c := range b.authorities {
			options.Roots.AddCert(validNow(c.Certificate))
		}
	}
	leaf := chain[0]
	chains, err := validNow(leaf).Verify(options)
	if err != nil {
		return verdict{problem: fmt.Sprintf("the certificate of %v %s", IdentityOf(leaf), problemOf(err, leaf, now))}
	}
	if err := b.revoked.check(chains); err != nil {
		return verdict{problem: err.Error()}
	}
	for _, verified := range chains {
		for i, c := range verified {
			verified[i] = cmp.Or(originals[c], c)
		}
	}
	return b.accepted(chains)
}

// accepted returns the verdict for a certificate with verified chains.
func (b *bundle) accepted(chains [][]*x509.Certificate) verdict {
	return verdict{bundle: b, expiry: expiryOfChains(chains), authority: chains[0][len(chains[0])-1]}
}

// expiryOfChains describes the certificate that expires first in the verified chain that lasts longest.
func expiryOfChains(chains [][]*x509.Certificate) (last Expiry) {
	for _, chain := range chains {
		first := slices.MinFunc(chain, func(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) })
		if first.NotAfter.After(last.At) {
			last = expiryOf(storedCert{Certificate: first}, first != chain[0])
		}
	}
	return last
}
