package certs

import (
	"crypto/tls"
	"crypto/x509"
	"net"
	"slices"
)

// Inventory is the certificates that a Source shows, trusts and is called with.
type Inventory struct {
	Own         []Chain // the second, if any, is for calls to other members
	Authorities []*x509.Certificate
	Callers     []Callers // in no order, and without those of the role Node
}

// Chain is a certificate and the trusted authority that it depends on.
type Chain struct {
	Leaf      *x509.Certificate
	Authority *x509.Certificate // nil if the Source trusts none of its authorities
}

// Callers are the connections that were opened with one certificate.
type Callers struct {
	Chain
	Connections int
	Address     net.Addr // of one of them
}

// Inventory returns the certificates that are in use now.
func (s *Source) Inventory() (i Inventory) {
	b := s.bundle()
	for _, c := range b.authorities {
		i.Authorities = append(i.Authorities, c.Certificate)
	}
	i.Own = []Chain{b.chainOf(b.cert)}
	if b.peerCert != nil && !b.peerCert.Leaf.Equal(b.cert.Leaf) {
		i.Own = append(i.Own, b.chainOf(*b.peerCert))
	}
	positions := map[string]int{}
	s.open.each(func(c *recheckedConn) {
		leaf := c.chain[0]
		if c.usage != x509.ExtKeyUsageClientAuth {
			return
		}
		if _, known := positions[string(leaf.Signature)]; !known {
			positions[string(leaf.Signature)] = len(i.Callers)
			i.Callers = append(i.Callers, Callers{Chain: Chain{leaf, c.verdict.authority}, Address: c.RemoteAddr()})
		}
		i.Callers[positions[string(leaf.Signature)]].Connections++
	})
	i.Callers = slices.DeleteFunc(i.Callers, func(c Callers) bool { return IdentityOf(c.Leaf).Role == Node })
	return i
}

func (b *bundle) chainOf(pair tls.Certificate) Chain {
	chain := b.ownChain(pair, b.file)
	if last := chain[len(chain)-1]; last.trusted {
		return Chain{pair.Leaf, last.Certificate}
	}
	return Chain{Leaf: pair.Leaf}
}
