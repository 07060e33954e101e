package certs

// The handshake of a peer port admits whom etcd admits. With one authority for members and clients that includes
// clients. This file says what a certificate shows beyond that; rpc/authn/members.go decides.

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
)

// Doubt describes a caller of a peer port whose certificate may be a client's.
type Doubt struct {
	// Serving and Calling are the certificates of the member that was called. They may be the same.
	Serving, Calling Info
	// HasAllowedHost says that --peer-cert-allowed-hostname has admitted it.
	HasAllowedHost bool
	// RefusedAsClient says that the client port would refuse it, because it is revoked or lacks an allowed host.
	RefusedAsClient bool
}

// SetClientPort tells a Source of OpenPeer of its member's client port, which may be nil. It precedes all handshakes.
func (s *Source) SetClientPort(port *ForeignPort) { s.peers.clients = port }

// Caller is CallerFromTLS for a connection of the Source.
func (s *Source) Caller(state *tls.ConnectionState) (Info, bool) {
	info, shown := CallerFromTLS(state)
	if !shown || s == nil || s.peers == nil {
		return info, shown
	}
	info.Identity.Role = Node
	if p := s.peers; p.SecretFile == "" && len(p.AllowedNames) == 0 && !p.clients.hasOtherAuthority(*state) {
		b := s.bundle()
		info.Doubt = &Doubt{Serving: infoOfCert(b.cert.Leaf), Calling: infoOfCert(b.peerCert.Leaf),
			HasAllowedHost:  len(p.AllowedHosts) > 0,
			RefusedAsClient: p.clients.refuses(*state)}
	}
	return info, true
}

// refuses reports whether the port, which may be nil, would refuse a verified certificate.
func (p *ForeignPort) refuses(s tls.ConnectionState) bool {
	return p != nil && p.serverConfig(p.source.bundle()).VerifyConnection(s) != nil
}

// hasOtherAuthority reports whether the port, which may be nil, asks for certificates, and not for this caller's.
func (p *ForeignPort) hasOtherAuthority(s tls.ConnectionState) bool {
	return p != nil && p.cfg.AuthoritiesFile != "" && isUnknownTo(p.source.bundle().roots, s)
}

func isUnknownTo(roots *x509.CertPool, s tls.ConnectionState) bool {
	_, err := s.PeerCertificates[0].Verify(x509.VerifyOptions{Roots: roots,
		KeyUsages:     []x509.ExtKeyUsage{x509.ExtKeyUsageAny},
		Intermediates: poolOf(append(slices.Concat(s.VerifiedChains...), s.PeerCertificates...))})
	return errors.As(err, new(x509.UnknownAuthorityError))
}

// CallsAsServer reports whether the member that was called has one certificate for both directions.
func (d *Doubt) CallsAsServer() bool { return d.Calling.cert.Equal(d.Serving.cert) }

// HasOwnerOf reports whether a certificate is that of a member at a host, or a renewal of it. Keys are not compared,
// because connections outlast a renewal.
func (i Info) HasOwnerOf(member Info, host string) bool {
	if member.Identity.Name == "" {
		return allNamesOf(i.cert) == allNamesOf(member.cert)
	}
	return i.Identity.Name == member.Identity.Name && (i.Covers(host) == nil || member.Covers(host) != nil)
}

func allNamesOf(c *x509.Certificate) string {
	return fmt.Sprint(c.Subject, c.DNSNames, c.IPAddresses, c.URIs, c.EmailAddresses)
}
