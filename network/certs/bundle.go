package certs

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

// bundle is what handshakes need, as loaded from the files at one time. It is never changed.
type bundle struct {
	roots    *x509.CertPool
	trusted  int             // number of authorities in roots
	cert     tls.Certificate // with its Leaf
	identity Identity
	file     string      // of the certificate
	revoked  revocations // only of a ForeignPort and of OpenPeer

	authorities []storedCert // those of roots
	expiries    []Expiry     // never empty

	peers       *PeerConfig      // nil unless it is of OpenPeer
	peerCert    *tls.Certificate // shown to the members that are called
	clientRoots *x509.CertPool   // of PeerConfig.ClientAuthoritiesFile, or nil
}

// load loads the certificate of a node, whose name is nodeName, or of a client. It returns an
// InvalidError if the other side of a connection would refuse it: if it is malformed, signed by
// another authority, has another role or is not valid now. A node's must name host, unless that
// is "".
func load(dir, name, host string, now time.Time) (*bundle, error) {
	authorities, err := readAuthorities(dir)
	if err != nil {
		return nil, err
	}
	chain, err := readCerts(dir, name)
	if err != nil {
		return nil, err
	}
	key, err := readKey(dir, name)
	if err != nil {
		return nil, err
	}
	file := certFile(dir, name)
	pair, err := newKeyPair(chain, file, key, keyFile(dir, name))
	if err != nil {
		return nil, err
	}
	leaf, intermediates := pair.Leaf, poolOf(chain)
	b := &bundle{roots: poolOf(authorities), trusted: len(authorities), cert: pair, file: file, identity: IdentityOf(leaf)}
	uses := []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}
	if name == nodeName {
		uses = append(uses, x509.ExtKeyUsageServerAuth)
	}
	for _, use := range uses {
		options := x509.VerifyOptions{Roots: b.roots, Intermediates: intermediates, CurrentTime: now, KeyUsages: []x509.ExtKeyUsage{use}}
		if _, err := leaf.Verify(options); err != nil {
			return nil, invalidFile(file, "%s; %s", problemOf(err, leaf, now), howToCreate(name))
		}
	}
	b.authorities = storedIn(certFile(dir, caName), true, authorities)
	b.trackExpiry(pair, file)
	return b, b.check(name, host)
}

func poolOf(certs []*x509.Certificate) *x509.CertPool {
	pool := x509.NewCertPool()
	for _, c := range certs {
		pool.AddCert(c)
	}
	return pool
}

// check checks the role and the host of the certificate.
func (b *bundle) check(name, host string) error {
	role := b.identity.Role
	switch {
	case name == nodeName && role != Node:
		return invalidFile(b.file, "is of %v, and a node's is needed, %s; %s", b.identity, RoleHint(Node), howToCreate(name))
	case name != nodeName && role != Client && role != Admin:
		return invalidFile(b.file, "is of %v, and a client's or admin's is needed, %s; %s", b.identity, RoleHint(Client, Admin), howToCreate(name))
	}
	if host == "" {
		return nil
	}
	if err := covers(b.cert.Leaf, host); err != nil {
		return invalidFile(b.file, "%v; %s", err, howToCreate(name))
	}
	return nil
}

// covers returns an error unless the certificate names host.
func covers(c *x509.Certificate, host string) error {
	if err := c.VerifyHostname(host); err != nil {
		return errors.New(problemOf(err, c, time.Time{}))
	}
	return nil
}

// Covers returns a shard.DeniedError unless the certificate of the other side names host, a DNS
// name or IP address without a port.
func (i Info) Covers(host string) error {
	if err := covers(i.cert, host); err != nil {
		return &shard.DeniedError{Reason: fmt.Sprintf("the certificate of %v %v", i.Identity, err)}
	}
	return nil
}

// problemOf returns what is wrong with a certificate, as a text that continues its name.
func problemOf(err error, c *x509.Certificate, now time.Time) string {
	var unknown x509.UnknownAuthorityError
	var name x509.HostnameError
	var invalid x509.CertificateInvalidError
	switch {
	case errors.As(err, &name):
		return "is for " + hostsOf(c) + " and not for " + name.Host
	case errors.As(err, &unknown):
		return fmt.Sprintf("is not signed by an authority that is trusted here (it says it is by %+q; an intermediate authority belongs after it in the same file)", c.Issuer.CommonName)
	case errors.As(err, &invalid):
		if invalid.Cert != nil {
			c = invalid.Cert
		}
		switch {
		case invalid.Reason == x509.Expired && now.Before(c.NotBefore):
			return "is not valid before " + date(c.NotBefore)
		case invalid.Reason == x509.Expired:
			return "expired on " + date(c.NotAfter)
		case invalid.Reason == x509.IncompatibleUsage:
			return "is not made for this use (serverAuth of nodes, clientAuth of nodes and clients)"
		}
	}
	return "cannot be verified: " + strings.TrimPrefix(err.Error(), "x509: ")
}

// hostsOf returns the hosts that a certificate names, as text.
func hostsOf(c *x509.Certificate) string {
	const listed = 10
	hosts := c.DNSNames
	for _, ip := range c.IPAddresses {
		hosts = append(hosts[:len(hosts):len(hosts)], ip.String())
	}
	switch n := len(hosts); {
	case n == 0:
		return "no host"
	case n > listed:
		return fmt.Sprintf("%s and %d more", strings.Join(hosts[:listed], ", "), n-listed)
	}
	return strings.Join(hosts, ", ")
}
