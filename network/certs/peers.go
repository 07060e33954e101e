package certs

// etcd's members have no roles in their certificates. So the handshake decides who may be a member, and
// peer_caller.go goes on from there. There are two ways to trust: etcd's peer certificates, and a secret (secret.go).

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"time"
)

// PeerConfig is how etcd's members trust each other. Its fields are etcd's flags --peer-*.
type PeerConfig struct {
	// SecretFile, unless it is "", replaces all other fields; see NewSecret.
	SecretFile string

	CertFile, KeyFile             string
	ClientCertFile, ClientKeyFile string // for connections to others; "": CertFile and KeyFile
	AuthoritiesFile               string
	RevocationsFile               string // "": none
	// A member's certificate has one of the common names and one of the hosts, if there are any. If there are neither,
	// it allows serverAuth. That excludes the clients of kubeadm, which have the same authority.
	AllowedNames, AllowedHosts []string
	// ClientAuthoritiesFile is --trusted-ca-file, or ""; see admitsWithoutServerAuth.
	ClientAuthoritiesFile string
	// AnyAddress accepts a caller whose certificate names hosts, but not the one that it calls from.
	AnyAddress bool
	// Alone says that the flags list no other member. Nothing may be using the certificate then, so the member starts
	// even if it has expired. A reload still rejects any other expired certificate.
	Alone bool

	clients *ForeignPort // see SetClientPort
}

// OpenPeer loads the files of a member. log must not be nil.
func OpenPeer(cfg PeerConfig, log *slog.Logger) (*Source, error) {
	if secret := cfg.SecretFile; secret != "" {
		cfg = PeerConfig{SecretFile: secret, CertFile: secret, KeyFile: secret, AuthoritiesFile: secret,
			AnyAddress: true}
	}
	cfg.ClientCertFile = cmp.Or(cfg.ClientCertFile, cfg.CertFile)
	cfg.ClientKeyFile = cmp.Or(cfg.ClientKeyFile, cfg.KeyFile)
	paths := []string{cfg.CertFile, cfg.KeyFile, cfg.ClientCertFile, cfg.ClientKeyFile, cfg.AuthoritiesFile,
		cfg.RevocationsFile, cfg.ClientAuthoritiesFile}
	s, err := newSource(paths, cfg.load, log, time.Now)
	if err == nil {
		cfg.Alone, s.peers = false, &cfg
	}
	return s, err
}

// peerIn returns the configuration of a folder that has a member's files: the secret, or kubeadm's peer certificate.
func peerIn(dir string) (cfg PeerConfig, ok bool) {
	if _, err := os.Stat(certFile(dir, "peer")); err == nil {
		cfg = PeerConfig{CertFile: certFile(dir, "peer"), KeyFile: keyFile(dir, "peer")}
		cfg.AuthoritiesFile = certFile(dir, caName)
		if _, err := os.Stat(certFile(dir, "peer-client")); err == nil {
			cfg.ClientCertFile, cfg.ClientKeyFile = certFile(dir, "peer-client"), keyFile(dir, "peer-client")
		}
		return cfg, true
	}
	cfg.SecretFile = filepath.Join(dir, SecretName)
	_, err := os.Stat(cfg.SecretFile)
	return cfg, err == nil
}

func (c *PeerConfig) load(now time.Time) (*bundle, error) {
	b, err := ForeignPortConfig{CertFile: c.CertFile, KeyFile: c.KeyFile, AuthoritiesFile: c.AuthoritiesFile,
		RevocationsFile: c.RevocationsFile, mayHaveExpired: c.Alone}.load(now)
	if err != nil {
		return nil, err
	}
	client, err := readForeignKeyPair(c.ClientCertFile, c.ClientKeyFile)
	if err != nil {
		return nil, err
	}
	if c.ClientAuthoritiesFile != "" && !allowsServerAuth(client.Leaf) {
		authorities, err := readForeignCerts(c.ClientAuthoritiesFile)
		if err != nil {
			return nil, err
		}
		b.clientRoots = poolOf(authorities)
	}
	b.trackExpiry(client, c.ClientCertFile)
	b.peers, b.peerCert, b.identity.Role = c, &client, Node
	return b, nil
}

func allowsServerAuth(c *x509.Certificate) bool {
	return len(c.ExtKeyUsage)+len(c.UnknownExtKeyUsage) == 0 ||
		slices.Contains(c.ExtKeyUsage, x509.ExtKeyUsageServerAuth) ||
		slices.Contains(c.ExtKeyUsage, x509.ExtKeyUsageAny)
}

func coversAny(c *x509.Certificate, hosts []string) bool {
	return slices.ContainsFunc(hosts, func(host string) bool { return c.VerifyHostname(host) == nil })
}

// checkMember returns an error unless a verified certificate is that of a member.
func (b *bundle) checkMember(s tls.ConnectionState) error {
	leaf, names, hosts := s.PeerCertificates[0], b.peers.AllowedNames, b.peers.AllowedHosts
	var why string
	switch {
	case len(names) > 0 && !slices.Contains(names, leaf.Subject.CommonName):
		why = "has no name of --peer-cert-allowed-cn"
	case len(hosts) > 0 && !coversAny(leaf, hosts):
		why = "has no host of --peer-cert-allowed-hostname"
	case len(names)+len(hosts) == 0 && !allowsServerAuth(leaf) && !b.admitsWithoutServerAuth(s):
		why = "is a client's, because it lacks the usage serverAuth; clients use the client URLs, and " +
			"--peer-cert-allowed-cn can name members"
	default:
		return b.revoked.check(s.VerifiedChains)
	}
	return fmt.Errorf("the certificate of %v %s", Identity{Name: leaf.Subject.CommonName}, why)
}

// admitsWithoutServerAuth is for members that call with a certificate for clientAuth alone, so that the usage does not
// tell them from clients. If the client port would accept a certificate too, it needs this member's common name, or
// hosts for checkCallerAddress. kubeadm's clients have neither.
func (b *bundle) admitsWithoutServerAuth(s tls.ConnectionState) bool {
	own, leaf := b.peerCert.Leaf, s.PeerCertificates[0]
	hasOwnName := leaf.Subject.CommonName != "" && leaf.Subject.CommonName == own.Subject.CommonName
	hasHosts := len(leaf.IPAddresses)+len(leaf.DNSNames) > 0
	switch {
	case allowsServerAuth(own):
		return b.peers.clients.hasOtherAuthority(s)
	case b.clientRoots == nil || hasOwnName || (hasHosts && !b.peers.AnyAddress):
		return true
	}
	return isUnknownTo(b.clientRoots, s)
}

// restrictToMembers changes the configuration of a connection that was accepted from an address.
func (b *bundle) restrictToMembers(ctx context.Context, dns resolver, config *tls.Config, from net.Addr) {
	if b.peers.SecretFile != "" {
		config.ClientAuth = tls.VerifyClientCertIfGiven // a new member has no secret yet
	}
	config.VerifyConnection = func(s tls.ConnectionState) error {
		if len(s.PeerCertificates) == 0 {
			return nil
		}
		if err := b.checkMember(s); err != nil || b.peers.AnyAddress {
			return err
		}
		return checkCallerAddress(ctx, dns, s.PeerCertificates[0], from)
	}
}

// dialMembers changes the configuration of a connection to a member.
func (b *bundle) dialMembers(config *tls.Config) {
	config.VerifyConnection = b.checkMember
	config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return b.peerCert, nil }
	if b.peers.SecretFile != "" {
		config.ServerName = secretHost
	}
}

// AdmitsClientsOf reports whether a client of the port may pass as a member of a Source of OpenPeer: both trust the
// same authorities, and no flag names the members. port may be nil.
func (s *Source) AdmitsClientsOf(port *ForeignPort) bool {
	return port != nil && len(s.peers.AllowedNames)+len(s.peers.AllowedHosts) == 0 &&
		s.bundle().roots.Equal(port.source.bundle().roots)
}
