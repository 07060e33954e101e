package certs

import (
	"context"
	"crypto/tls"
	"crypto/x509"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"
)

// Info is what is known about the other side of a connection with certificates.
type Info struct {
	credentials.CommonAuthInfo
	Identity Identity
	Doubt    *Doubt // nil unless the caller of a peer port may be a client, whatever Identity.Role says
	cert     *x509.Certificate
}

// AuthType implements credentials.AuthInfo.
func (Info) AuthType() string { return "kiloraft" }

// infoOf returns the Info of a connection after its handshake. The other side must have sent a
// certificate.
func infoOf(s *tls.ConnectionState) Info { return infoOfCert(s.PeerCertificates[0]) }

func infoOfCert(leaf *x509.Certificate) Info {
	return Info{CommonAuthInfo: credentials.CommonAuthInfo{SecurityLevel: credentials.PrivacyAndIntegrity}, Identity: IdentityOf(leaf), cert: leaf}
}

// CallerFromContext returns the caller of an RPC, or false if its connection has no certificates.
func CallerFromContext(ctx context.Context) (Info, bool) {
	p, ok := peer.FromContext(ctx)
	if !ok {
		return Info{}, false
	}
	info, ok := p.AuthInfo.(Info)
	return info, ok
}

// CallerFromTLS returns the caller of an HTTP request with the given state, or false if its
// connection has no certificates.
func CallerFromTLS(s *tls.ConnectionState) (Info, bool) {
	if s == nil || len(s.PeerCertificates) == 0 {
		return Info{}, false
	}
	return infoOf(s), true
}
