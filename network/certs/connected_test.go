package certs

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/network/certs/certstest"
)

// heldPort is a port with a fake clock, whose connections only the test rechecks.
type heldPort struct {
	*Source
	t     *testing.T
	cfg   ForeignPortConfig
	clock *fakeClock
}

// openHeldPort opens a port whose own certificate lasts for 200 days.
func openHeldPort(t *testing.T, authorities ...*certstest.Certificate) *heldPort {
	own := authorities[0].Issue("port", certstest.Options{Server: true, NotAfter: inDays(200)})
	p := &heldPort{t: t, clock: &fakeClock{time.Now()}, cfg: ForeignPortConfig{CertFile: own.CertFile,
		KeyFile: own.KeyFile, AuthoritiesFile: certstest.Bundle(authorities...),
		RevocationsFile: filepath.Join(t.TempDir(), "crl")}}
	ok(t, os.WriteFile(p.cfg.RevocationsFile, authorities[0].Revoke(own), 0o600))
	port, err := OpenForeignPort(p.cfg, new(testLog).logger())
	ok(t, err)
	p.Source = port.source
	p.now, p.open.scheduled = p.clock.now, true
	return p
}

// connect adds a connection whose handshake was an hour ago.
func (p *heldPort) connect(c *certstest.Certificate, usage x509.ExtKeyUsage) *recheckedConn {
	var shown []*x509.Certificate
	for _, der := range c.Pair.Certificate {
		cert, err := x509.ParseCertificate(der)
		ok(p.t, err)
		shown = append(shown, cert)
	}
	chains, err := shown[0].Verify(x509.VerifyOptions{Roots: p.bundle().roots, Intermediates: poolOf(shown),
		KeyUsages: []x509.ExtKeyUsage{usage}, CurrentTime: time.Now().Add(-time.Hour)})
	ok(p.t, err)
	raw, _ := net.Pipe()
	conn := &recheckedConn{Conn: raw, source: p.Source}
	conn.verified(tls.ConnectionState{PeerCertificates: shown, VerifiedChains: chains}, p.bundle(), usage)
	return conn
}

func (p *heldPort) connectClient(c *certstest.Certificate) *recheckedConn {
	return p.connect(c, x509.ExtKeyUsageClientAuth)
}

func (p *heldPort) trust(authorities ...*certstest.Certificate) {
	writeTo(p.t, p.cfg.AuthoritiesFile, certstest.Bundle(authorities...))
	p.Reload()
	p.recheck()
}

func (p *heldPort) expectClients(want ...string) {
	p.t.Helper()
	var got []string
	for _, c := range p.ExpiringClients() {
		got = append(got, fmt.Sprint(c.Name, " ", c.Connections))
	}
	if !slices.Equal(got, want) {
		p.t.Errorf("the expiring clients are %q, want %q", got, want)
	}
}

func TestOnlyTheFilesEndAConnectionAfterAllHasExpired(t *testing.T) {
	kept, removed := authorityUntil(t, "kept", inDays(300)), authorityUntil(t, "removed", inDays(300))
	p := openHeldPort(t, kept, removed)
	expired := certstest.Options{NotAfter: time.Now().Add(-time.Minute)}
	intermediate := kept.Issue("intermediate", certstest.Options{Authority: true, NotAfter: expired.NotAfter})
	stolen := kept.Issue("stolen", expired)
	innocent := p.connectClient(intermediate.Issue("app", expired))
	revoked, orphan := p.connectClient(stolen), p.connectClient(removed.Issue("app", expired))
	expectLeaving := func(after string, want ...*recheckedConn) {
		t.Helper()
		for i, c := range []*recheckedConn{innocent, revoked, orphan} {
			if c.leaving.Load() != slices.Contains(want, c) {
				t.Fatalf("after %s, connection %d is leaving: %v", after, i, c.leaving.Load())
			}
		}
	}
	p.clock.t = inDays(400)
	p.recheck()
	expectLeaving("the expiry")
	p.trust(kept, removed)
	expectLeaving("a reload")
	ok(t, os.WriteFile(p.cfg.RevocationsFile, kept.Revoke(stolen), 0o600))
	p.trust(kept, removed)
	expectLeaving("a revocation", revoked)
	p.trust(kept)
	expectLeaving("the removal of an authority", revoked, orphan)

	// The renewed authority was never valid at the same time as the client's certificate.
	future := *kept.Pair.Leaf
	future.NotBefore, future.NotAfter = inDays(399), inDays(900)
	p.trust(signedAgain(t, kept, &future))
	expectLeaving("the renewal of its authority", revoked, orphan)
	if at := innocent.verdict.bundle.authorities[0].NotAfter; !at.Equal(future.NotAfter) {
		t.Errorf("the connection was checked with an authority that lasts until %v", at)
	}
}

func TestExpiringClients(t *testing.T) {
	ca := authorityUntil(t, "ca", inDays(250))
	p := openHeldPort(t, ca)
	issue := func(name string, days time.Duration) *certstest.Certificate {
		return ca.Issue(name, certstest.Options{NotAfter: inDays(days)})
	}
	billing, team := issue("billing", 120), ca.Issue("team", certstest.Options{Authority: true, NotAfter: inDays(110)})
	first := p.connectClient(billing)
	p.connectClient(billing)
	p.connectClient(issue("rotated", 90))
	p.connectClient(issue("app", 900))
	p.connectClient(team.Issue("member of the team", certstest.Options{NotAfter: inDays(900)}))
	p.connectClient(ca.Issue("node", certstest.Options{URI: "urn:kiloraft:role:node"}))
	p.expectClients()

	p.clock.t = inDays(100)
	p.expectClients("team 1", "billing 2", "rotated 1")
	ok(t, first.Close())
	p.trust(ca)
	p.expectClients("team 1", "billing 1", "rotated 1")
	p.clock.t = inDays(240) // the port reports its own authority
	p.expectClients("team 1", "billing 1", "rotated 1")
}

func TestHandshakesMayFailSoon(t *testing.T) {
	ca := authorityUntil(t, "ca", inDays(900))
	p := openHeldPort(t, ca)
	ending := ca.Issue("node", certstest.Options{Server: true, NotAfter: time.Now().Add(5 * time.Minute)})
	if p.connectClient(ending); p.HandshakesMayFailSoon() {
		t.Error("a caller's certificate counts")
	}
	called := p.connect(ending, x509.ExtKeyUsageServerAuth)
	if !p.HandshakesMayFailSoon() {
		t.Error("the certificate of a called node does not count")
	}
	ok(t, called.Close())
	if p.clock.t = inDays(199); !p.HandshakesMayFailSoon() {
		t.Error("the source's own certificate does not count")
	}
}
