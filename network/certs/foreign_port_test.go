package certs

import (
	"crypto/tls"
	"encoding/pem"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/network/certs/certstest"
)

// servedForeignPort sends one byte on each connection that it accepts.
type servedForeignPort struct {
	*ForeignPort
	t       *testing.T
	address string
	log     *testLog
}

func serveForeignPort(t *testing.T, cfg ForeignPortConfig) *servedForeignPort {
	t.Helper()
	p := &servedForeignPort{t: t, log: new(testLog)}
	var err error
	p.ForeignPort, err = OpenForeignPort(cfg, p.log.logger())
	ok(t, err)
	socket, err := net.Listen("tcp", "127.0.0.1:0")
	ok(t, err)
	l := p.Listen(socket, p.log.logger())
	t.Cleanup(func() { _ = l.Close() })
	p.address = l.Addr().String()
	go func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			_, _ = conn.Write([]byte{1})
			_ = conn.Close()
		}
	}()
	return p
}

// connect returns an error unless the port accepts the connection. In TLS 1.3 a refusal arrives after the handshake.
func (p *servedForeignPort) connect(config *tls.Config) (tls.ConnectionState, error) {
	conn, err := tls.Dial("tcp", p.address, config)
	if err != nil {
		return tls.ConnectionState{}, err
	}
	defer conn.Close()
	_, _ = io.WriteString(conn, "GET ") // shows the port the protocol; the read tells of a refusal
	_, err = io.ReadFull(conn, make([]byte, 1))
	return conn.ConnectionState(), err
}

// replace gives a file the content of another one, and lets the next handshake look at the files.
func (p *servedForeignPort) replace(path, source string) {
	ok(p.t, os.Rename(source, path))
	p.source.mu.Lock()
	defer p.source.mu.Unlock()
	p.source.checked = time.Time{}
	clear(p.source.stamps) // two files may have the same size and time
}

func TestForeignPortVersionsAndSuites(t *testing.T) {
	ca := certstest.NewAuthority(t, "etcd-ca")
	server := ca.Issue("server", certstest.Options{Server: true, RSA: true})
	const gcm, chacha = tls.TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256, tls.TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256
	for name, c := range map[string]struct {
		port           ForeignPortConfig
		version, suite uint16
		accepted       bool
	}{
		"TLS 1.3":             {version: tls.VersionTLS13, accepted: true},
		"TLS 1.2 with GCM":    {version: tls.VersionTLS12, suite: gcm, accepted: true},
		"TLS 1.2 with ChaCha": {version: tls.VersionTLS12, suite: chacha, accepted: true},
		"no AEAD":             {version: tls.VersionTLS12, suite: tls.TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA},
		"no ECDHE":            {version: tls.VersionTLS12, suite: tls.TLS_RSA_WITH_AES_128_GCM_SHA256},
		"TLS 1.1":             {version: tls.VersionTLS11},
		"below the minimum":   {port: ForeignPortConfig{MinVersion: tls.VersionTLS13}, version: tls.VersionTLS12},
		"above the maximum":   {port: ForeignPortConfig{MaxVersion: tls.VersionTLS12}, version: tls.VersionTLS13},
		"a suite not chosen":  {port: ForeignPortConfig{CipherSuites: []uint16{gcm}}, version: tls.VersionTLS12, suite: chacha},
	} {
		c.port.CertFile, c.port.KeyFile = server.CertFile, server.KeyFile
		config := ca.ClientConfig(nil)
		if config.MinVersion, config.MaxVersion = c.version, c.version; c.suite != 0 {
			config.CipherSuites = []uint16{c.suite}
		}
		if _, err := serveForeignPort(t, c.port).connect(config); (err == nil) != c.accepted {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestForeignPortChecksCallers(t *testing.T) {
	first, second, other := certstest.NewAuthority(t, "first"), certstest.NewAuthority(t, "second"), certstest.NewAuthority(t, "other")
	intermediate, lost := first.Issue("intermediate", certstest.Options{Authority: true}), second.Issue("lost", certstest.Options{Authority: true})
	server, revoked := intermediate.Issue("server", certstest.Options{Server: true}), first.Issue("revoked", certstest.Options{Serial: 7})
	lists := filepath.Join(t.TempDir(), "crl")
	ok(t, os.WriteFile(lists, slices.Concat(pem.EncodeToMemory(&pem.Block{Type: "X509 CRL", Bytes: first.Revoke(revoked)}),
		pem.EncodeToMemory(&pem.Block{Type: "X509 CRL", Bytes: second.Revoke(lost)})), 0o600))
	p := serveForeignPort(t, ForeignPortConfig{CertFile: server.CertFile, KeyFile: server.KeyFile, AuthoritiesFile: certstest.Bundle(first, second), RevocationsFile: lists})
	for name, c := range map[string]struct {
		caller *certstest.Certificate
		logged string // "": it is accepted
	}{
		"kubeadm's":                       {caller: first.Issue("kube-apiserver-etcd-client", certstest.Options{RSA: true})},
		"of an intermediate":              {caller: intermediate.Issue("app", certstest.Options{})},
		"a revoked serial, another owner": {caller: second.Issue("app", certstest.Options{Serial: 7})},
		"none":                            {logged: "didn't provide a certificate"},
		"of another authority":            {other.Issue("app", certstest.Options{}), "not signed by an authority that is trusted"},
		"expired":                         {first.Issue("app", certstest.Options{NotAfter: time.Now().Add(-time.Hour)}), "expired on"},
		"revoked":                         {revoked, "serial number 7, is revoked"},
		"of a revoked intermediate":       {lost.Issue("app", certstest.Options{}), `lost\" (no role), with the serial number`},
	} {
		for _, version := range []uint16{tls.VersionTLS12, tls.VersionTLS13} {
			config := first.ClientConfig(c.caller)
			config.MaxVersion = version
			if _, err := p.connect(config); (err == nil) != (c.logged == "") {
				t.Errorf("%s, %s: %v", name, tls.VersionName(version), err)
			}
		}
		if c.logged != "" {
			p.log.waitFor(t, c.logged)
		}
	}
}

func TestForeignPortReloads(t *testing.T) {
	ca, next := certstest.NewAuthority(t, "ca"), certstest.NewAuthority(t, "next")
	server, caller := ca.Issue("old", certstest.Options{Server: true}), ca.Issue("app", certstest.Options{})
	list := func(der []byte) string {
		path := filepath.Join(t.TempDir(), "crl")
		ok(t, os.WriteFile(path, der, 0o600))
		return path
	}
	cfg := ForeignPortConfig{CertFile: server.CertFile, KeyFile: server.KeyFile, AuthoritiesFile: certstest.Bundle(ca), RevocationsFile: list(ca.Revoke(server))}
	p := serveForeignPort(t, cfg)
	expect := func(when string, caller *certstest.Certificate, want string) {
		t.Helper()
		got := "a refusal"
		if state, err := p.connect(ca.ClientConfig(caller)); err == nil {
			got = state.PeerCertificates[0].Subject.CommonName
		}
		if got != want {
			t.Errorf("%s: got %s, want %s", when, got, want)
		}
	}
	renewed := ca.Issue("new", certstest.Options{Server: true, NotAfter: time.Now().Add(day)})
	p.replace(cfg.CertFile, renewed.CertFile)
	expect("with half of the new pair", caller, "old")
	p.log.waitFor(t, "continuing to use the old ones")
	p.replace(cfg.KeyFile, renewed.KeyFile)
	expect("with the new pair", caller, "new")
	if at := p.Source().Expiries()[0].At; !at.Equal(renewed.Pair.Leaf.NotAfter) {
		t.Errorf("it expires at %v", at)
	}
	p.replace(cfg.AuthoritiesFile, list(nil))
	expect("with an empty file of authorities", caller, "new")
	expect("with that, and no certificate", nil, "a refusal")
	p.replace(cfg.AuthoritiesFile, certstest.Bundle(ca, next))
	expect("with another authority", next.Issue("app", certstest.Options{}), "new")
	p.replace(cfg.RevocationsFile, list(ca.Revoke(caller)))
	expect("after a revocation", caller, "a refusal")
	p.replace(cfg.RevocationsFile, list([]byte("damaged")))
	expect("with a damaged list", caller, "a refusal")
}

func TestForeignPortRefusesFiles(t *testing.T) {
	ca := certstest.NewAuthority(t, "ca")
	server, client := ca.Issue("server", certstest.Options{Server: true}), ca.Issue("client", certstest.Options{})
	expired := ca.Issue("server", certstest.Options{Server: true, NotAfter: time.Now().Add(-time.Hour)})
	for want, cfg := range map[string]ForeignPortConfig{
		"missing.crt cannot be read: no such": {CertFile: "missing.crt", KeyFile: server.KeyFile},
		"does not belong to the key":          {CertFile: server.CertFile, KeyFile: client.KeyFile},
		"has a PRIVATE KEY, and no cert":      {CertFile: server.KeyFile, KeyFile: server.CertFile},
		"is not a server's certificate":       {CertFile: client.CertFile, KeyFile: client.KeyFile},
		"expired on":                          {CertFile: expired.CertFile, KeyFile: expired.KeyFile},
		"is not a revocation list":            {CertFile: server.CertFile, KeyFile: server.KeyFile, AuthoritiesFile: ca.CertFile, RevocationsFile: ca.CertFile},
	} {
		_, err := OpenForeignPort(cfg, new(testLog).logger())
		wantError(t, err, want)
	}
	ok(t, os.Chmod(server.KeyFile, 0o644))
	serveForeignPort(t, ForeignPortConfig{CertFile: server.CertFile, KeyFile: server.KeyFile}).log.waitFor(t, "a private key file is accessible")
}

func TestParseTLSOptions(t *testing.T) {
	for text, want := range map[string]uint16{"": 0, "TLS1.2": tls.VersionTLS12, "tlsv1.3": tls.VersionTLS13, "VersionTLS12": tls.VersionTLS12, "1.3": tls.VersionTLS13} {
		if got, err := ParseVersion(text); got != want || err != nil {
			t.Errorf("%q: %x, %v", text, got, err)
		}
	}
	suites, weak, err := ParseCipherSuites([]string{"TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305", "TLS_AES_128_GCM_SHA256", "tls_rsa_with_aes_128_gcm_sha256"})
	if err != nil || !slices.Equal(suites, []uint16{tls.TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256}) || !slices.Equal(weak, []string{"TLS_RSA_WITH_AES_128_GCM_SHA256"}) {
		t.Errorf("%v, weak %v, %v", suites, weak, err)
	}
}

func FuzzParseTLSOptions(f *testing.F) {
	f.Add("TLS1.2")
	f.Add("TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305")
	f.Fuzz(func(t *testing.T, text string) {
		if version, _ := ParseVersion(text); version != 0 && version < tls.VersionTLS12 {
			t.Errorf("%q is version %x", text, version)
		}
		if suites, _, _ := ParseCipherSuites([]string{text}); len(suites) > 0 && !slices.Contains(strongSuites, suites[0]) {
			t.Errorf("%q is the suite %x", text, suites[0])
		}
	})
}
