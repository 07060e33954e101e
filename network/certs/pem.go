package certs

import (
	"bytes"
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"io/fs"
	"os"
	"slices"
	"strings"

	"github.com/kiloraft/kiloraft/internal/input"
)

// pemFile is a file of certificates, a key, or both.
type pemFile struct {
	path    string
	info    fs.FileInfo
	content []byte
	blocks  []*pem.Block
}

// readPEM reads a file. If there is none, the error is fs.ErrNotExist.
func readPEM(path string) (*pemFile, error) {
	info, err := os.Stat(path)
	switch {
	case err != nil:
		return nil, err
	case info.IsDir():
		return nil, invalidFile(path, "is a directory; Docker creates one if the file that it should mount does not exist")
	}
	file, err := os.Open(path)
	if errors.Is(err, fs.ErrPermission) {
		return nil, invalidFile(path, "cannot be read by user %d (mode %04o); give it to that user%s", os.Geteuid(), info.Mode().Perm(), secretModeHint(os.Geteuid()))
	}
	if err != nil {
		return nil, err
	}
	defer file.Close()
	content, err := input.ReadAll(file)
	if errors.Is(err, input.ErrTooLarge) {
		return nil, invalidFile(path, "is not a certificate or key: it %v", err)
	}
	if err != nil {
		return nil, err
	}
	text := input.Decode(content) // blocks are ASCII, so the text between them need not be UTF-8
	blocks := decodePEM(text)
	if err := input.CheckFirstLine(text); err != nil && len(blocks) == 0 && hasBoundary(text) {
		return nil, invalidFile(path, "%v", err)
	}
	return &pemFile{path, info, content, blocks}, nil
}

// hasBoundary tells PEM in an unsupported encoding from DER, which may have NUL and CR anywhere.
func hasBoundary(text []byte) bool {
	return bytes.Contains(bytes.ReplaceAll(text, []byte{0}, nil), []byte("-----BEGIN "))
}

// pemMender puts each boundary at the start of a line. cat leaves a byte order mark before one, or two on a line.
var pemMender = strings.NewReplacer(input.ByteOrderMark, "", "----------BEGIN ", "-----\n-----BEGIN ")

// decodePEM returns the blocks of a text, whose lines may be indented. Package pem would silently skip a block whose
// boundary does not begin a line, like the first one after a byte order mark.
func decodePEM(text []byte) (blocks []*pem.Block) {
	var rest []byte
	for line := range strings.Lines(pemMender.Replace(string(text))) {
		rest = append(rest, strings.TrimSpace(line)+"\n"...)
	}
	for {
		var block *pem.Block
		if block, rest = pem.Decode(rest); block == nil {
			return blocks
		}
		blocks = append(blocks, block)
	}
}

// keyBlock returns the first private key, or nil. Other blocks may precede it, like the EC PARAMETERS of openssl.
func (f *pemFile) keyBlock() *pem.Block {
	if i := slices.IndexFunc(f.blocks, func(b *pem.Block) bool { return strings.HasSuffix(b.Type, "PRIVATE KEY") }); i >= 0 {
		return f.blocks[i]
	}
	return nil
}

// certificates returns all certificates, at least one.
func (f *pemFile) certificates() ([]*x509.Certificate, error) {
	var certs []*x509.Certificate
	for _, block := range f.blocks {
		if block.Type != "CERTIFICATE" {
			continue
		}
		c, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, invalidFile(f.path, "has a malformed certificate: %v", err)
		}
		certs = append(certs, c)
	}
	switch {
	case len(f.blocks) == 0:
		return nil, invalidFile(f.path, "has no certificate in PEM form (-----BEGIN CERTIFICATE-----); openssl x509 converts DER, and openssl pkcs12 a .p12 or .pfx")
	case len(certs) == 0:
		return nil, invalidFile(f.path, "has a %s, and no certificate", f.blocks[0].Type)
	}
	return certs, nil
}

// key returns the private key, in any form that tls.X509KeyPair reads.
func (f *pemFile) key() (crypto.Signer, error) {
	block := f.keyBlock()
	switch {
	case block == nil:
		return nil, invalidFile(f.path, "has no key in PEM form (-----BEGIN PRIVATE KEY-----); openssl pkey converts DER, and openssl pkcs12 a .p12 or .pfx")
	case block.Type == "ENCRYPTED PRIVATE KEY" || strings.Contains(block.Headers["Proc-Type"], "ENCRYPTED"):
		return nil, invalidFile(f.path, "has a key with a passphrase; write it without one: openssl pkey -in %s -out NEW", f.path)
	}
	key, err := x509.ParsePKCS8PrivateKey(block.Bytes)
	if err != nil {
		key, err = x509.ParsePKCS1PrivateKey(block.Bytes)
	}
	if err != nil {
		key, err = x509.ParseECPrivateKey(block.Bytes)
	}
	signer, ok := key.(crypto.Signer)
	if err != nil || !ok {
		return nil, invalidFile(f.path, "has no private key that can be used: RSA, ECDSA or Ed25519, as PKCS #8, PKCS #1 or SEC 1")
	}
	return signer, nil
}

// checkPrivate refuses a file with a key that others can use.
func (f *pemFile) checkPrivate(user int) error {
	if f.keyBlock() == nil || isPrivate(f.info, user) {
		return nil
	}
	return invalidFile(f.path, "can be read or written by others (mode %04o), and has a private key; make it private: chmod 600 %s%s", f.info.Mode().Perm(), f.path, secretModeHint(user))
}

// secretModeHint ends an error about the mode of a file. chmod does not work on a mounted secret.
func secretModeHint(user int) string {
	if user == 0 {
		return "; a secret of Kubernetes needs defaultMode: 0400 for root, or 0440 and fsGroup for another user"
	}
	return "; a secret of Kubernetes needs defaultMode: 0440, and fsGroup in the pod's securityContext"
}

// newKeyPair returns what a handshake presents: the certificate of the key, and then the others of its file.
func newKeyPair(certs []*x509.Certificate, certPath string, key crypto.Signer, keyPath string) (tls.Certificate, error) {
	i := slices.IndexFunc(certs, func(c *x509.Certificate) bool { return samePublic(c.PublicKey, key.Public()) })
	if i < 0 {
		return tls.Certificate{}, invalidFile(certPath, "does not belong to the key in %s; both are made together", keyPath)
	}
	pair := tls.Certificate{PrivateKey: key, Leaf: certs[i], Certificate: [][]byte{certs[i].Raw}}
	for _, c := range certs {
		if !bytes.Equal(c.Raw, pair.Leaf.Raw) {
			pair.Certificate = append(pair.Certificate, c.Raw)
		}
	}
	return pair, nil
}
