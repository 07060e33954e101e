package certs

import (
	"crypto"
	"crypto/rand"
	"crypto/x509"
	"log/slog"
	"slices"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/network/certs/certstest"
)

func inDays(n time.Duration) time.Time { return time.Now().Add(n * day).Truncate(time.Second) }

func authorityUntil(t *testing.T, name string, end time.Time) *certstest.Certificate {
	return renewed(t, certstest.NewAuthority(t, name), end)
}

// renewed returns a self-signed authority with the key of a, which was made a year ago.
func renewed(t *testing.T, a *certstest.Certificate, end time.Time) *certstest.Certificate {
	template := *a.Pair.Leaf
	template.NotBefore, template.NotAfter = inDays(-365), end
	return signedAgain(t, a, &template)
}

// signedAgain returns a self-signed authority with the key of a.
func signedAgain(t *testing.T, a *certstest.Certificate, template *x509.Certificate) *certstest.Certificate {
	c, key := *a, a.Pair.PrivateKey.(crypto.Signer)
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	ok(t, err)
	c.Pair.Leaf, err = x509.ParseCertificate(der)
	ok(t, err)
	return &c
}

func TestExpiryCoversTheChain(t *testing.T) {
	soon, later, last := inDays(2), inDays(300), inDays(3000)
	old, current := authorityUntil(t, "old", soon), authorityUntil(t, "current", last)
	intermediate := current.Issue("intermediate", certstest.Options{Authority: true, NotAfter: soon})
	type authorities = []*certstest.Certificate
	for name, c := range map[string]struct {
		issuer  *certstest.Certificate
		trusted authorities
		leafEnd time.Time
		want    time.Time
		due     []string
	}{
		"the authority expires first":     {old, authorities{old, current}, later, soon, []string{"old"}},
		"an old authority remains":        {current, authorities{old, current}, later, later, nil},
		"the authority was renewed":       {old, authorities{old, renewed(t, old, last)}, later, later, nil},
		"a short leaf, a renewed CA":      {old, authorities{old, renewed(t, old, last)}, inDays(1), inDays(1), nil},
		"an intermediate expires first":   {intermediate, authorities{current}, later, soon, nil}, // it is fresh
		"a short leaf hides no authority": {old, authorities{old}, inDays(1), inDays(1), []string{"old"}},
		"only the callers' CA expires":    {current, authorities{old}, later, soon, []string{"old"}},
		"the authority has expired":       {old, authorities{renewed(t, old, inDays(-1))}, later, inDays(-1), []string{"old"}},
	} {
		leaf := c.issuer.Issue("leaf", certstest.Options{Server: true, NotAfter: c.leafEnd})
		port, err := OpenForeignPort(ForeignPortConfig{CertFile: leaf.CertFile, KeyFile: leaf.KeyFile,
			AuthoritiesFile: certstest.Bundle(c.trusted...)}, slog.New(slog.DiscardHandler))
		ok(t, err)
		var due []string
		for _, e := range port.Source().Expiries() {
			if e.WarningAt.Before(time.Now()) {
				due = append(due, e.Name)
			}
		}
		if got := port.Source().Expires(); got.Sub(c.want).Abs() > time.Minute || !slices.Equal(due, c.due) {
			t.Errorf("%s: expires %v, want %v; due are %q, want %q", name, got, c.want, due, c.due)
		}
	}
}

func TestExpiryIsLoggedWhileANodeRuns(t *testing.T) {
	s, clock, log := openWithFakeClock(t, makeCerts(t))
	e := s.Expiries()[0]
	for _, step := range []struct {
		at            time.Time
		soon, expired int
	}{
		{e.WarningAt.Add(-time.Minute), 0, 0}, {e.WarningAt, 1, 0}, {e.WarningAt.Add(time.Second), 1, 0},
		{e.At.Add(-time.Minute), 2, 0}, {e.At.Add(time.Minute), 2, 1},
	} {
		clock.t = step.at
		s.LogExpiry()
		soon, expired := log.count("soon\" file="+e.File), log.count("renew it\" file="+e.File)
		if soon != step.soon || expired != step.expired {
			t.Errorf("%v before the expiry: %d warnings and %d errors", e.At.Sub(step.at), soon, expired)
		}
	}
}

func TestOnlyALoneMemberStartsWithAnExpiredCertificate(t *testing.T) {
	ca := authorityUntil(t, "ca", inDays(3000))
	leaf := ca.Issue("peer", certstest.Options{Server: true, NotAfter: time.Now().Add(-time.Minute)})
	cfg := PeerConfig{CertFile: leaf.CertFile, KeyFile: leaf.KeyFile, AuthoritiesFile: certstest.Bundle(ca)}
	var log testLog
	_, err := OpenPeer(cfg, log.logger())
	wantError(t, err, "expired on")
	cfg.Alone = true
	s, err := OpenPeer(cfg, log.logger())
	ok(t, err)
	other := ca.Issue("peer", certstest.Options{Server: true, NotAfter: time.Now().Add(-time.Second)})
	writeTo(t, leaf.CertFile, other.CertFile)
	writeTo(t, leaf.KeyFile, other.KeyFile)
	s.Reload()
	s.Identity()
	if log.count("has expired") != 1 || log.count("new certificates are invalid") != 1 {
		t.Error("the start did not log the expiry, or a reload has accepted another expired certificate")
	}
}
