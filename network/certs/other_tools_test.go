package certs

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/binary"
	"encoding/pem"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
	"unicode/utf16"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func pemText(kind string, der []byte) string {
	return string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}))
}

// issueChain returns the certificates of a root, an intermediate authority, and a node with the key.
func issueChain(key crypto.Signer) (root, middle, leaf string) {
	r, until := Request{Now: time.Now()}, time.Now().Add(time.Hour)
	var issuer *authority
	var texts []string
	for _, name := range []string{"root", "middle"} {
		a := &authority{r.template(name, until), must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))}
		a.cert.IsCA, a.cert.BasicConstraintsValid, a.cert.KeyUsage = true, true, x509.KeyUsageCertSign
		if issuer == nil {
			issuer = a
		}
		texts = append(texts, pemText("CERTIFICATE", must(x509.CreateCertificate(rand.Reader, a.cert, issuer.cert, a.key.Public(), issuer.key))))
		issuer = a
	}
	node := r.certificate("n1", Node, []string{"n1"}, until)
	return texts[0], texts[1], pemText("CERTIFICATE", must(x509.CreateCertificate(rand.Reader, node, issuer.cert, key.Public(), issuer.key)))
}

// writeNodeFiles returns a folder with the files that are not "".
func writeNodeFiles(t *testing.T, ca, cert, key string) string {
	dir := t.TempDir()
	for name, text := range map[string]string{"ca.crt": ca, "node.crt": cert, "node.key": key} {
		if text != "" {
			ok(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
		}
	}
	return dir
}

func wantNodeWithChain(t *testing.T, what, dir string) {
	t.Helper()
	b, err := load(dir, nodeName, "n1", time.Now())
	if err != nil {
		t.Errorf("%s: %v", what, err)
	} else if len(b.cert.Certificate) != 2 || must(x509.ParseCertificate(b.cert.Certificate[0])).Subject.CommonName != "n1" {
		t.Errorf("%s: the node does not present its certificate and then its issuer's", what)
	}
}

func TestKeysOfOtherTools(t *testing.T) {
	rsaKey, ecKey := must(rsa.GenerateKey(rand.Reader, 1024)), must(ecdsa.GenerateKey(elliptic.P384(), rand.Reader))
	edKey := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	sec1 := pemText("EC PRIVATE KEY", must(x509.MarshalECPrivateKey(ecKey)))
	for what, c := range map[string]struct {
		key  crypto.Signer
		text string
	}{
		"RSA as PKCS #1":        {rsaKey, pemText("RSA PRIVATE KEY", x509.MarshalPKCS1PrivateKey(rsaKey))},
		"RSA as PKCS #8":        {rsaKey, pemText("PRIVATE KEY", must(x509.MarshalPKCS8PrivateKey(rsaKey)))},
		"SEC 1":                 {ecKey, sec1},
		"SEC 1 with parameters": {ecKey, pemText("EC PARAMETERS", []byte("\x06\x05\x2b\x81\x04\x00\x22")) + sec1},
		"Ed25519":               {edKey, pemText("PRIVATE KEY", must(x509.MarshalPKCS8PrivateKey(edKey)))},
	} {
		root, middle, leaf := issueChain(c.key)
		wantNodeWithChain(t, what, writeNodeFiles(t, root, leaf+middle, c.text))
	}
}

func TestFilesOfOtherTools(t *testing.T) {
	signer := must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
	key := pemText("PRIVATE KEY", must(x509.MarshalPKCS8PrivateKey(signer)))
	root, middle, leaf := issueChain(signer)
	for what, save := range map[string]func(string) string{
		"CRLF":             func(s string) string { return strings.ReplaceAll(s, "\n", "\r\n") },
		"byte order marks": func(s string) string { return "\ufeff" + s },
		"no last line end": strings.TrimSpace,
		"indented":         func(s string) string { return "  " + strings.ReplaceAll(s, "\n", "\n  ") },
		"openssl pkcs12":   func(s string) string { return "Bag Attributes\n    localKeyID: 01\n" + s },
		"Latin-1":          func(s string) string { return "subject=J\xfcrgen\n" + s },
		"UTF-16": func(s string) string {
			return string(must(binary.Append(nil, binary.LittleEndian, utf16.Encode([]rune("\ufeff"+s)))))
		},
	} {
		dir := writeNodeFiles(t, save(root), save(leaf)+save(middle), save(key))
		wantNodeWithChain(t, what, dir)
		ok(t, os.Chmod(keyFile(dir, nodeName), 0o644))
		config, err := ForeignClientConfig(certFile(dir, caName), certFile(dir, nodeName), keyFile(dir, nodeName))
		if err != nil || len(must(config.GetClientCertificate(nil)).Certificate) != 2 || config.RootCAs == nil {
			t.Errorf("%s, as files for etcd: %v", what, err)
		}
	}
	wantNodeWithChain(t, "the issuer first", writeNodeFiles(t, root, middle+leaf, key))
	wantNodeWithChain(t, "one file twice", writeNodeFiles(t, root, key+leaf+middle, leaf+middle+key))
	combined := writeNodeFiles(t, root, leaf+middle+key, "")
	wantNodeWithChain(t, "one file", combined)

	ok(t, os.Chmod(certFile(combined, nodeName), 0o644))
	_, err := load(combined, nodeName, "n1", time.Now())
	wantError(t, err, "node.crt can be read or written by others (mode 0644)", "defaultMode", "0440", "fsGroup")

	_, err = load(writeNodeFiles(t, root, leaf, key), nodeName, "n1", time.Now())
	wantError(t, err, "is not signed by an authority that is trusted here", "intermediate")

	legacy := pem.EncodeToMemory(&pem.Block{Type: "RSA PRIVATE KEY", Headers: map[string]string{"Proc-Type": "4,ENCRYPTED"}, Bytes: []byte{1}})
	for _, encrypted := range []string{pemText("ENCRYPTED PRIVATE KEY", []byte{1}), string(legacy)} {
		_, err = load(writeNodeFiles(t, root, leaf+middle, encrypted), nodeName, "n1", time.Now())
		wantError(t, err, "node.key has a key with a passphrase", "openssl pkey")
	}
}

// openssl x509 -req -signkey makes a root without extensions, which crypto/x509 trusts.
func TestAuthorityOfVersion1(t *testing.T) {
	const root = `-----BEGIN CERTIFICATE-----
MIIBGzCBwQIUF0Rhj3P0NBf6gn5hUkOHCEfrJSYwCgYIKoZIzj0EAwIwDzENMAsG
A1UEAwwEcm9vdDAgFw0yNjEyMjYwOTU3MzlaGA8yMTI2MTIwMjA5NTczOVowDzEN
MAsGA1UEAwwEcm9vdDBZMBMGByqGSM49AgEGCCqGSM49AwEHA0IABBHuLKuf9UJW
IijXshCkqye+MjB8c2xxxcg1p6kGt7DXujiURW3U/UBLBCEv6HvM8xV1E0iOfu6x
mEpWaFKvnW8wCgYIKoZIzj0EAwIDSQAwRgIhALk6/GlWVaoOqAmyDugYZoDOFwSr
k9DMgX1So9sMHXpeAiEAw7l4ixc6HMPiAqJ7BudWLNu9zsczl9uWC9T7Ewtyuqw=
-----END CERTIFICATE-----`
	_, err := readAuthorities(writeNodeFiles(t, root, "", ""))
	ok(t, err)
}

func TestErrorsNameTheRolesURI(t *testing.T) {
	dir := makeCerts(t)
	for name, uris := range map[string][]string{nodeName: {"urn:kiloraft:role:node"}, "client.alice": {"urn:kiloraft:role:client", "urn:kiloraft:role:admin"}} {
		forge(t, dir, name, Node, nil, func(c *x509.Certificate) { c.URIs = nil })
		_, err := load(dir, name, "", time.Now())
		wantError(t, err, uris...)
	}
	wantError(t, &roleError{}, "urn:kiloraft:role:node")
}

func TestOtherEncodingsOfPEMAreNamed(t *testing.T) {
	signer := must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
	key := pemText("PRIVATE KEY", must(x509.MarshalPKCS8PrivateKey(signer)))
	root, middle, leaf := issueChain(signer)
	for _, c := range []struct{ root, want string }{
		{strings.ReplaceAll(root, "\n", "\r"), "ca.crt must not have lines that end in CR alone"},
		{strings.Join(strings.Split(root, ""), "\x00"), "UTF-16 without a byte order mark; save it as UTF-8"},
		{string(must(binary.Append(nil, binary.LittleEndian, []rune("\ufeff"+root)))), "UTF-32"},
		{"\x30\x82\x01\r\x30\x82", "openssl x509 converts DER"},
	} {
		_, err := load(writeNodeFiles(t, c.root, leaf+middle, key), nodeName, "n1", time.Now())
		wantError(t, err, c.want)
	}
}
