package certs

// A cluster has its own list of revoked certificates (package revocation), beside the files of a Source.
//
// Invariant: once SetRevoked has returned, the Source has no connection with a certificate that the list covers, in
// either direction. Such a caller gets no time to leave, because an admin could use it to create another account.

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"github.com/kiloraft/kiloraft/access/revocation"
)

// SetRevoked replaces the cluster's list, and closes the connections that it covers. It does not block. Its calls must
// not overlap.
func (s *Source) SetRevoked(l revocation.List) {
	if slices.Equal(s.revokedList(), l) {
		return
	}
	s.revoked.Store(&l)
	closed := 0
	for _, c := range s.open.list() {
		if c.closeIfRevoked() {
			closed++
		}
	}
	if closed > 0 {
		s.log.Info("closed the connections of revoked certificates", "connections", closed)
	}
}

func (s *Source) revokedList() revocation.List {
	if l := s.revoked.Load(); l != nil {
		return *l
	}
	return nil
}

func (c *recheckedConn) closeIfRevoked() bool {
	isRevoked := len(c.chain) > 0 && c.source.revokedList().Covers(c.chain[0])
	if isRevoked {
		_ = c.Close()
	}
	return isRevoked
}

// refuseRevoked makes a handshake fail if the cluster's list covers the other side's certificate.
func (s *Source) refuseRevoked(config *tls.Config) {
	next := config.VerifyConnection
	config.VerifyConnection = func(state tls.ConnectionState) error {
		if len(state.VerifiedChains) > 0 && s.revokedList().Covers(state.PeerCertificates[0]) {
			return &revokedError{state.PeerCertificates[0]}
		}
		if next == nil {
			return nil
		}
		return next(state)
	}
}

type revokedError struct{ leaf *x509.Certificate }

func (e *revokedError) Error() string {
	return fmt.Sprintf("the certificate of %v, with the serial number %x, is revoked; see `kiloraft cert status`",
		IdentityOf(e.leaf), e.leaf.SerialNumber)
}

// Leaf returns the certificate of the other side. It is nil in the zero Info.
func (i Info) Leaf() *x509.Certificate { return i.cert }

// ReadLeaf returns the certificate of a client or node from a PEM file, which may also have its key and its CAs.
func ReadLeaf(path string) (*x509.Certificate, error) {
	all, err := readForeignCerts(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, invalidFile(path, "does not exist; without the file, pass --name or --serial")
	}
	if err != nil {
		return nil, err
	}
	switch leaves := slices.DeleteFunc(all, func(c *x509.Certificate) bool { return c.IsCA }); len(leaves) {
	case 0:
		return nil, invalidFile(path, "is the certificate of a CA; to stop trusting it, remove it from every ca.crt")
	case 1:
		return leaves[0], nil
	default:
		return nil, invalidFile(path, "has %d certificates of clients or nodes; pass a file with one", len(leaves))
	}
}
