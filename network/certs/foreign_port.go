package certs

import (
	"context"
	"crypto/tls"
	"errors"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"slices"
	"time"

	"google.golang.org/grpc/credentials"
)

// ForeignPortConfig configures a port whose certificates are of any authority, and need no role.
type ForeignPortConfig struct {
	CertFile, KeyFile string
	// AuthoritiesFile, unless it is "", has the authorities of which every caller needs a certificate.
	AuthoritiesFile string
	// RevocationsFile, unless it is "", lists certificates that are refused.
	RevocationsFile string
	// AllowedHosts, unless it is empty, has hosts of which a caller's certificate must name one.
	AllowedHosts []string
	// MinVersion and MaxVersion bound the versions of TLS. 0: 1.2 and 1.3.
	MinVersion, MaxVersion uint16
	// CipherSuites are those of TLS 1.2, from ParseCipherSuites. nil: all with ECDHE and an AEAD.
	CipherSuites []uint16

	mayHaveExpired bool // see PeerConfig.Alone
}

// ForeignPort has the certificates of such a port, and reloads them like a Source. It is safe for concurrent use.
type ForeignPort struct {
	cfg    ForeignPortConfig
	source *Source
}

// OpenForeignPort loads the files. Its errors are shard.InvalidErrors that name the file. log must not be nil.
func OpenForeignPort(cfg ForeignPortConfig, log *slog.Logger) (*ForeignPort, error) {
	if cfg.CipherSuites == nil {
		cfg.CipherSuites = strongSuites
	}
	paths := slices.DeleteFunc([]string{cfg.CertFile, cfg.KeyFile, cfg.AuthoritiesFile, cfg.RevocationsFile}, func(path string) bool { return path == "" })
	source, err := newSource(paths, cfg.load, log, time.Now)
	if err != nil {
		return nil, err
	}
	// etcd takes such a key, and its files have to work as they are.
	if key, err := readPEM(cfg.KeyFile); err == nil {
		if err := key.checkPrivate(os.Geteuid()); err != nil {
			log.Warn("a private key file is accessible to other users", "err", err)
		}
	}
	return &ForeignPort{cfg, source}, nil
}

// load returns an error if every client would refuse the port's certificate. Who has signed it is the clients' business.
func (c ForeignPortConfig) load(now time.Time) (_ *bundle, err error) {
	defer func() {
		if missing := (*fs.PathError)(nil); errors.As(err, &missing) {
			err = invalidFile(missing.Path, "cannot be read: %v", missing.Err)
		}
	}()
	pair, err := readForeignKeyPair(c.CertFile, c.KeyFile)
	if err != nil {
		return nil, err
	}
	leaf := pair.Leaf
	switch {
	case now.Before(leaf.NotBefore):
		return nil, invalidFile(c.CertFile, "is not valid before %s; check this machine's clock", date(leaf.NotBefore))
	case now.After(leaf.NotAfter) && !c.mayHaveExpired:
		return nil, invalidFile(c.CertFile, "expired on %s; renew it", date(leaf.NotAfter))
	case !allowsServerAuth(leaf):
		return nil, invalidFile(c.CertFile, "is not a server's certificate; name one with the usage serverAuth")
	}
	b := &bundle{cert: pair, file: c.CertFile, identity: Identity{Name: leaf.Subject.CommonName}}
	if c.AuthoritiesFile != "" {
		authorities, err := readForeignCerts(c.AuthoritiesFile)
		if err != nil {
			return nil, err
		}
		b.roots, b.trusted = poolOf(authorities), len(authorities)
		b.authorities = storedIn(c.AuthoritiesFile, true, authorities)
	}
	b.trackExpiry(pair, c.CertFile)
	if c.RevocationsFile != "" {
		if b.revoked, err = readRevocations(c.RevocationsFile); err != nil {
			return nil, err
		}
	}
	return b, nil
}

// Source returns the port's certificates.
func (p *ForeignPort) Source() *Source { return p.source }

// Covers returns an error unless the port's certificate names host. Its text continues the certificate's name.
func (p *ForeignPort) Covers(host string) error { return covers(p.source.bundle().cert.Leaf, host) }

// Listen returns a listener for gRPC and HTTP. Callers need not name their protocol by ALPN.
func (p *ForeignPort) Listen(l net.Listener, log *slog.Logger) *Listener {
	return listen(l, foreignHandshaker{port: p}, nil, log, HandshakeTimeout, handshakesMax)
}

// ListenHTTP returns a listener for HTTP/1.1 alone.
func (p *ForeignPort) ListenHTTP(l net.Listener, log *slog.Logger) *Listener {
	return listen(l, foreignHandshaker{port: p, onlyHTTP: true}, nil, log, HandshakeTimeout, handshakesMax)
}

// serverConfig returns the configuration of one accepted connection.
func (p *ForeignPort) serverConfig(b *bundle) *tls.Config {
	clients := tls.NoClientCert
	if b.roots != nil {
		clients = tls.RequireAndVerifyClientCert
	}
	config := b.serverConfig(clients, []string{GRPC, HTTP})
	config.MinVersion, config.MaxVersion, config.CipherSuites = max(p.cfg.MinVersion, tls.VersionTLS12), p.cfg.MaxVersion, p.cfg.CipherSuites
	config.VerifyConnection = func(s tls.ConnectionState) error {
		hosts := p.cfg.AllowedHosts
		if len(hosts) > 0 && (len(s.VerifiedChains) == 0 || !coversAny(s.PeerCertificates[0], hosts)) {
			return errors.New("its certificate has no host of --client-cert-allowed-hostname")
		}
		return b.revoked.check(s.VerifiedChains)
	}
	return config
}

// foreignHandshaker is the handshaker of a ForeignPort.
type foreignHandshaker struct {
	tlsHandshaker // for explain
	port          *ForeignPort
	onlyHTTP      bool
}

func (h foreignHandshaker) handshake(ctx context.Context, raw net.Conn) (net.Conn, string, error) {
	b := h.port.source.bundle()
	config := h.port.serverConfig(b)
	if h.onlyHTTP {
		config.NextProtos = []string{HTTP}
	}
	conn, protocol, err := acceptTLS(ctx, &recheckedConn{Conn: raw, source: h.port.source}, b, config)
	if errors.As(err, new(tls.RecordHeaderError)) {
		err = &wordedError{err, "it does not speak TLS; it needs an https:// URL"}
	}
	return conn, protocol, err
}

// ListenForeignPlaintext is ForeignPort.Listen for plaintext. It is not restricted to loopback addresses.
func ListenForeignPlaintext(l net.Listener, log *slog.Logger) *Listener {
	return listen(l, foreignPlainHandshaker{}, nil, log, HandshakeTimeout, handshakesMax)
}

type foreignPlainHandshaker struct{ plainHandshaker }

func (h foreignPlainHandshaker) handshake(ctx context.Context, raw net.Conn) (net.Conn, string, error) {
	conn, protocol, err := h.plainHandshaker.handshake(ctx, raw)
	switch {
	case errors.Is(err, errSpeaksTLS):
		err = &wordedError{err, "it speaks TLS, and this port has an http:// URL"}
	case errors.Is(err, errUnknownProtocol):
		err = &wordedError{err, "it speaks the protocol of nodes, and this port is for etcd's clients"}
	}
	return conn, protocol, err
}

// wordedError is a failed handshake whose usual text would name the flags of another port.
type wordedError struct {
	error
	reason string
}

func (e *wordedError) Unwrap() error { return e.error }

// ForeignServerCredentials returns the credentials of a gRPC server whose ports are of ForeignPort.Listen or
// ListenForeignPlaintext. A caller with TLS gets a credentials.TLSInfo and never an Info, so CallerFromContext finds no role.
func ForeignServerCredentials() credentials.TransportCredentials { return foreignServerCredentials{} }

type foreignServerCredentials struct{ serverCredentials }

func (foreignServerCredentials) ServerHandshake(conn net.Conn) (net.Conn, credentials.AuthInfo, error) {
	secure, ok := conn.(TLSConn)
	if !ok {
		return conn, nil, nil
	}
	return forGRPC(secure), ForeignInfo(new(secure.ConnectionState())), nil
}

// ForeignInfo returns what ForeignServerCredentials tell of a connection with TLS.
func ForeignInfo(s *tls.ConnectionState) credentials.AuthInfo {
	return credentials.TLSInfo{State: *s, CommonAuthInfo: credentials.CommonAuthInfo{SecurityLevel: credentials.PrivacyAndIntegrity}}
}

func (c foreignServerCredentials) Clone() credentials.TransportCredentials { return c }
