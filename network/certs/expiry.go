package certs

// A certificate fails handshakes when it expires, and also when any authority above it does. Its issuer may be present
// more than once, as it is after a renewal, and a peer accepts any chain. So the chain that lasts longest counts, and
// an old authority that remains in a bundle does not.

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"slices"
	"time"
)

const (
	// A certificate is due for a warning, and then critical, this long before it expires. Tools renew short-lived ones
	// when a third or half of their lifetime is left, so for those it is a quarter and a tenth of the lifetime.
	warningPeriod, criticalPeriod = 30 * day, 3 * day
	shortLivedBelow               = 90 * day
	// issuersMax bounds the length of a chain. Authorities may have signed each other.
	issuersMax = 5
)

// Expiry describes a certificate on which the connections of a Source depend.
type Expiry struct {
	Name        string // its common name, or its subject
	File        string
	IsAuthority bool
	// IsShortLived says that its lifetime is about 90 days at most, so a tool probably renews it.
	IsShortLived bool

	WarningAt, CriticalAt, At time.Time
}

// storedCert is a certificate and its file.
type storedCert struct {
	*x509.Certificate
	file    string
	trusted bool // a chain ends here
}

func storedIn(file string, trusted bool, certs []*x509.Certificate) (stored []storedCert) {
	for _, c := range certs {
		stored = append(stored, storedCert{c, file, trusted})
	}
	return stored
}

// ownChain returns the chain of a key pair that lasts longest.
func (b *bundle) ownChain(pair tls.Certificate, file string) []storedCert {
	issuers := slices.Clone(b.authorities)
	for _, der := range pair.Certificate[1:] {
		if c, err := x509.ParseCertificate(der); err == nil { // the pair was made of parsed certificates
			issuers = append(issuers, storedCert{c, file, false})
		}
	}
	return longestLivedChain([]storedCert{{pair.Leaf, file, false}}, issuers)
}

// trackExpiry adds the chain of a key pair to b.expiries.
func (b *bundle) trackExpiry(pair tls.Certificate, file string) {
	chain := b.ownChain(pair, file)
	for i, c := range chain {
		b.addExpiry(c, i > 0)
	}
	// Callers may have another authority than this side. None is accepted once the last authority has expired.
	if len(b.authorities) > 0 && !chain[len(chain)-1].trusted {
		b.addExpiry(slices.MaxFunc(b.authorities, byExpiry), true)
	}
}

func (b *bundle) addExpiry(c storedCert, isAuthority bool) {
	if e := expiryOf(c, isAuthority); !slices.Contains(b.expiries, e) {
		b.expiries = append(b.expiries, e)
	}
}

func expiryOf(c storedCert, isAuthority bool) Expiry {
	lifetime := c.NotAfter.Sub(c.NotBefore)
	e := Expiry{Name: c.Subject.CommonName, File: c.file, IsAuthority: isAuthority, At: c.NotAfter,
		WarningAt: c.NotAfter.Add(-warningPeriod), CriticalAt: c.NotAfter.Add(-min(criticalPeriod, lifetime/10))}
	e.IsShortLived = lifetime <= shortLivedBelow+day // 90 days are a common default, and issuers backdate
	if lifetime < shortLivedBelow {
		e.WarningAt = c.NotAfter.Add(-lifetime / 4)
	}
	if e.Name == "" {
		e.Name = c.Subject.String()
	}
	return e
}

// longestLivedChain extends a chain as far as the issuers allow. It prefers a chain that ends at a trusted authority.
func longestLivedChain(chain, issuers []storedCert) []storedCert {
	last := chain[len(chain)-1]
	if last.trusted || len(chain) > issuersMax {
		return chain
	}
	var best []storedCert
	for _, issuer := range issuers {
		inChain := slices.ContainsFunc(chain, func(c storedCert) bool { return c.Equal(issuer.Certificate) })
		if inChain || !bytes.Equal(last.RawIssuer, issuer.RawSubject) || last.CheckSignatureFrom(issuer.Certificate) != nil {
			continue
		}
		if longer := longestLivedChain(append(slices.Clip(chain), issuer), issuers); best == nil || outlasts(longer, best) {
			best = longer
		}
	}
	if best == nil {
		return chain
	}
	return best
}

// outlasts reports whether a is the better of two chains for one certificate. It ignores that certificate, which may
// expire before either chain's authorities do.
func outlasts(a, b []storedCert) bool {
	if aTrusted, bTrusted := a[len(a)-1].trusted, b[len(b)-1].trusted; aTrusted != bTrusted {
		return aTrusted
	}
	endA, endB := slices.MinFunc(a[1:], byExpiry), slices.MinFunc(b[1:], byExpiry)
	if order := byExpiry(endA, endB); order != 0 {
		return order > 0
	}
	return byExpiry(a[len(a)-1], b[len(b)-1]) > 0
}

func byExpiry(a, b storedCert) int { return a.NotAfter.Compare(b.NotAfter) }

// Expiries returns the certificate, and the authorities on which it depends. The caller must not modify the slice.
func (s *Source) Expiries() []Expiry { return s.bundle().expiries }

// Expires returns the earliest of the Expiries.
func (s *Source) Expires() time.Time { return s.bundle().expires() }

func (b *bundle) expires() time.Time {
	return slices.MinFunc(b.expiries, func(a, b Expiry) int { return a.At.Compare(b.At) }).At
}

// LogExpiry logs the certificates that are due for a warning. A node calls it periodically. It repeats a line after a
// tenth of the warning period, or after a day.
func (s *Source) LogExpiry() {
	s.bundle()
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.now().Before(s.remindAt) {
		s.logExpiryLocked()
	}
}

func (s *Source) logExpiryLocked() {
	now, pause := s.now(), day
	for _, e := range s.current.expiries {
		attributes := []any{"file", e.File, "name", e.Name, "authority", e.IsAuthority, "until", e.At}
		switch {
		case now.After(e.At):
			s.log.Error("a certificate has expired; new connections that depend on it fail until you renew it",
				attributes...)
		case !now.Before(e.WarningAt):
			s.log.Warn("a certificate expires soon", attributes...)
			pause = min(pause, e.At.Sub(e.WarningAt)/10, e.At.Sub(now))
		default:
			pause = min(pause, e.WarningAt.Sub(now))
		}
	}
	s.remindAt = now.Add(pause)
}
