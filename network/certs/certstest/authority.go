package certstest

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"math/big"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"
)

// Certificate is a certificate with its key and its files.
type Certificate struct {
	Pair              tls.Certificate // with the intermediate authorities
	CertFile, KeyFile string

	t    testing.TB
	root bool
}

// Options change a certificate. The zero value is a client's, with an ECDSA key, for an hour.
type Options struct {
	Server    bool   // for 127.0.0.1 and localhost
	IP        string // of a Server, in place of these
	Host      string // likewise
	Authority bool
	RSA       bool
	URI       string
	Serial    int64 // 0: random
	NotAfter  time.Time
}

// rsaKey is shared, because making one takes long.
var rsaKey = sync.OnceValues(func() (*rsa.PrivateKey, error) { return rsa.GenerateKey(rand.Reader, 2048) })

// NewAuthority returns a self-signed authority.
func NewAuthority(t testing.TB, name string) *Certificate {
	return (&Certificate{t: t}).Issue(name, Options{Authority: true})
}

// Issue returns a certificate that the authority a has signed.
func (a *Certificate) Issue(name string, o Options) *Certificate {
	var key crypto.Signer
	var err error
	if o.RSA {
		key, err = rsaKey()
	} else {
		key, err = ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	}
	a.check(err)
	template := a.template(name, o)
	c := &Certificate{t: a.t, root: a.Pair.Leaf == nil}
	parent, signer := a.Pair.Leaf, a.Pair.PrivateKey
	if c.root {
		parent, signer = template, key
	}
	der, err := x509.CreateCertificate(rand.Reader, template, parent, key.Public(), signer)
	a.check(err)
	c.Pair = tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}
	if !a.root {
		c.Pair.Certificate = append(c.Pair.Certificate, a.Pair.Certificate...)
	}
	c.Pair.Leaf, err = x509.ParseCertificate(der)
	a.check(err)
	keyDER, err := x509.MarshalPKCS8PrivateKey(key)
	a.check(err)
	c.CertFile, c.KeyFile = a.writePEM("CERTIFICATE", c.Pair.Certificate...), a.writePEM("PRIVATE KEY", keyDER)
	return c
}

func (a *Certificate) template(name string, o Options) *x509.Certificate {
	c := &x509.Certificate{Subject: pkix.Name{CommonName: name, Organization: []string{"system:masters"}}, NotBefore: time.Now().Add(-2 * time.Hour), NotAfter: o.NotAfter,
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}}
	if o.NotAfter.IsZero() {
		c.NotAfter = time.Now().Add(time.Hour)
	}
	if o.Serial != 0 {
		c.SerialNumber = big.NewInt(o.Serial)
	}
	if o.Server {
		c.DNSNames, c.IPAddresses, c.ExtKeyUsage = []string{"localhost"}, []net.IP{net.IPv4(127, 0, 0, 1)}, append(c.ExtKeyUsage, x509.ExtKeyUsageServerAuth)
	}
	if o.IP != "" {
		c.DNSNames, c.IPAddresses = nil, []net.IP{net.ParseIP(o.IP)}
	}
	if o.Host != "" {
		c.DNSNames, c.IPAddresses = []string{o.Host}, nil
	}
	if o.Authority {
		c.IsCA, c.BasicConstraintsValid, c.KeyUsage, c.ExtKeyUsage = true, true, x509.KeyUsageCertSign|x509.KeyUsageCRLSign, nil
	}
	if o.URI != "" {
		uri, err := url.Parse(o.URI)
		a.check(err)
		c.URIs = []*url.URL{uri}
	}
	return c
}

// Revoke returns a revocation list of the authority a, in DER.
func (a *Certificate) Revoke(c *Certificate) []byte {
	entry := x509.RevocationListEntry{SerialNumber: c.Pair.Leaf.SerialNumber, RevocationTime: time.Now()}
	list := &x509.RevocationList{Number: big.NewInt(1), RevokedCertificateEntries: []x509.RevocationListEntry{entry}}
	der, err := x509.CreateRevocationList(rand.Reader, list, a.Pair.Leaf, a.Pair.PrivateKey.(crypto.Signer))
	a.check(err)
	return der
}

// ClientConfig returns the configuration of a client that trusts the authority a, and shows c to every server, unless c is nil.
func (a *Certificate) ClientConfig(c *Certificate) *tls.Config {
	config := &tls.Config{RootCAs: x509.NewCertPool(), ServerName: "127.0.0.1"}
	config.RootCAs.AddCert(a.Pair.Leaf)
	if c != nil {
		config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &c.Pair, nil }
	}
	return config
}

// Bundle returns a file with the certificates of several authorities.
func Bundle(authorities ...*Certificate) string {
	var all [][]byte
	for _, a := range authorities {
		all = append(all, a.Pair.Leaf.Raw)
	}
	return authorities[0].writePEM("CERTIFICATE", all...)
}

func (a *Certificate) writePEM(kind string, blocks ...[]byte) (path string) {
	var text []byte
	for _, der := range blocks {
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der})...)
	}
	path = filepath.Join(a.t.TempDir(), "file.pem")
	a.check(os.WriteFile(path, text, 0o600))
	return path
}

func (a *Certificate) check(err error) {
	a.t.Helper()
	if err != nil {
		a.t.Fatal(err)
	}
}
