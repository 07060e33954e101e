package certs

import (
	"crypto/x509"
	"net/url"
	"os"
	"path/filepath"
	"testing"
	"time"
)

// Certificates that the other side would refuse are not loaded. The error has the file and the
// reason.
func TestLoadRefuses(t *testing.T) {
	now := time.Now()
	rename := func(name, newName string) func(*testing.T, string) {
		return func(t *testing.T, dir string) {
			ok(t, os.Rename(certFile(dir, name), certFile(dir, newName)))
			ok(t, os.Rename(keyFile(dir, name), keyFile(dir, newName)))
		}
	}
	forged := func(name string, role Role, change func(*x509.Certificate)) func(*testing.T, string) {
		return func(t *testing.T, dir string) { forge(t, dir, name, role, []string{"127.0.0.1"}, change) }
	}
	write := func(file, text string) func(*testing.T, string) {
		return func(t *testing.T, dir string) {
			ok(t, os.WriteFile(filepath.Join(dir, file), []byte(text), 0o600))
		}
	}
	urn := func(s string) *url.URL {
		u, err := url.Parse(s)
		ok(t, err)
		return u
	}
	for what, c := range map[string]struct {
		damage func(*testing.T, string)
		name   string // nodeName if empty
		want   []string
	}{
		"no authority":   {damage: func(t *testing.T, dir string) { ok(t, os.Remove(certFile(dir, caName))) }, want: []string{"ca.crt does not exist", "create-ca"}},
		"no certificate": {damage: func(t *testing.T, dir string) { ok(t, os.Remove(certFile(dir, nodeName))) }, want: []string{"node.crt does not exist", "create-node"}},
		"no key":         {damage: func(t *testing.T, dir string) { ok(t, os.Remove(keyFile(dir, nodeName))) }, want: []string{"node.key does not exist", "create-node"}},
		"no client":      {damage: rename("client.alice", "client.bob"), name: "client.alice", want: []string{"client.alice.crt does not exist", "create-client alice"}},
		"open key": {damage: func(t *testing.T, dir string) { ok(t, os.Chmod(keyFile(dir, nodeName), 0o604)) },
			want: []string{"node.key can be read or written by others (mode 0604)", "chmod 600"}},
		"key for the group": {damage: func(t *testing.T, dir string) { ok(t, os.Chmod(keyFile(dir, nodeName), 0o640)) }, want: []string{"mode 0640"}},
		"another key": {damage: func(t *testing.T, dir string) {
			ok(t, os.Rename(keyFile(dir, "client.alice"), keyFile(dir, nodeName)))
		}, want: []string{"node.crt does not belong to the key in"}},
		"empty certificate": {damage: write("node.crt", ""), want: []string{"node.crt has no certificate"}},
		"random bytes":      {damage: write("ca.crt", "\x00\x01random"), want: []string{"ca.crt has no certificate"}},
		"malformed":         {damage: write("node.crt", "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n"), want: []string{"node.crt has a malformed certificate"}},
		"key for certificate": {damage: func(t *testing.T, dir string) {
			ok(t, os.Rename(keyFile(dir, nodeName), certFile(dir, nodeName)))
		}, want: []string{"node.crt has a PRIVATE KEY"}},
		"empty key":        {damage: write("node.key", ""), want: []string{"node.key has no key"}},
		"broken key":       {damage: write("node.key", "-----BEGIN PRIVATE KEY-----\nAAAA\n-----END PRIVATE KEY-----\n"), want: []string{"node.key has no private key that can be used"}},
		"huge":             {damage: write("node.crt", string(make([]byte, 1<<20+1))), want: []string{"node.crt is not a certificate"}},
		"authority is not": {damage: func(t *testing.T, dir string) { ok(t, os.Rename(certFile(dir, "client.root"), certFile(dir, caName))) }, want: []string{"ca.crt has the certificate of", "which is not an authority"}},
		"other authority": {damage: func(t *testing.T, dir string) {
			_, err := CreateCA(Request{Dir: dir, Overwrite: true})
			ok(t, err)
		}, want: []string{"node.crt is not signed by an authority that is trusted here", "create-node"}},
		"expired":       {damage: forged(nodeName, Node, func(c *x509.Certificate) { c.NotAfter = now.Add(-time.Minute) }), want: []string{"node.crt expired on 2"}},
		"not yet valid": {damage: forged(nodeName, Node, func(c *x509.Certificate) { c.NotBefore = now.Add(time.Minute) }), want: []string{"node.crt is not valid before 2"}},
		"other host":    {damage: forged(nodeName, Node, func(c *x509.Certificate) { c.IPAddresses = nil; c.DNSNames = []string{"n7"} }), want: []string{"node.crt is for n7 and not for 127.0.0.1"}},
		"no host":       {damage: forged(nodeName, Node, func(c *x509.Certificate) { c.IPAddresses = nil }), want: []string{"node.crt is for no host and not for 127.0.0.1"}},
		"no server": {damage: forged(nodeName, Node, func(c *x509.Certificate) { c.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth} }),
			want: []string{"node.crt is not made for this use"}},
		"client as a node": {damage: forged(nodeName, Client, func(c *x509.Certificate) { c.ExtKeyUsage = append(c.ExtKeyUsage, x509.ExtKeyUsageServerAuth) }),
			want: []string{`node.crt is of "forged" (role client), and a node's is needed`}},
		"node as a client": {damage: forged("client.alice", Node, func(*x509.Certificate) {}), name: "client.alice", want: []string{`is of "forged" (role node), and a client's or admin's is needed`}},
		"no role":          {damage: forged(nodeName, Node, func(c *x509.Certificate) { c.URIs = nil }), want: []string{`is of "forged" (no role)`}},
		"two roles": {damage: forged("client.alice", Admin, func(c *x509.Certificate) { c.URIs = append(c.URIs, Client.uri()) }), name: "client.alice",
			want: []string{`is of "forged" (no role)`}},
		"unknown role": {damage: forged("client.alice", Admin, func(c *x509.Certificate) { c.URIs = []*url.URL{urn("urn:kiloraft:role:god")} }), name: "client.alice",
			want: []string{`is of "forged" (no role)`}},
	} {
		t.Run(what, func(t *testing.T) {
			dir, name, host := makeCerts(t), c.name, ""
			if name == "" {
				name, host = nodeName, "127.0.0.1"
			}
			if _, err := load(dir, name, host, now); err != nil {
				t.Fatalf("before: %v", err)
			}
			c.damage(t, dir)
			_, err := load(dir, name, host, now)
			wantError(t, err, append(c.want, dir)...)
		})
	}
}

// URIs of others do not affect the role.
func TestRoles(t *testing.T) {
	foreign, err := url.Parse("spiffe://example.org/kiloraft")
	ok(t, err)
	for _, c := range []struct {
		uris []*url.URL
		want Role
	}{
		{nil, NoRole}, {[]*url.URL{foreign}, NoRole}, {[]*url.URL{Node.uri()}, Node}, {[]*url.URL{foreign, Client.uri()}, Client},
		{[]*url.URL{Admin.uri()}, Admin}, {[]*url.URL{Admin.uri(), Admin.uri()}, NoRole}, {[]*url.URL{Node.uri(), Client.uri()}, NoRole}, {[]*url.URL{NoRole.uri()}, NoRole},
	} {
		if got := IdentityOf(&x509.Certificate{URIs: c.uris}).Role; got != c.want {
			t.Errorf("%v is role %q, want %q", c.uris, got, c.want)
		}
	}
	if got := Admin.uri().String(); got != "urn:kiloraft:role:admin" {
		t.Errorf("an admin's URI is %s", got)
	}
}

func TestOpenClientChooses(t *testing.T) {
	dir := makeCerts(t)
	log := new(testLog).logger()
	_, err := OpenClient(dir, "", log)
	wantError(t, err, "alice, root", "name one")
	for name, role := range map[string]Role{"alice": Client, "root": Admin} {
		s, err := OpenClient(dir, name, log)
		ok(t, err)
		if id := s.Identity(); id.Role != role || id.Name != name {
			t.Errorf("%s is %v", name, id)
		}
	}
	_, err = OpenClient(dir, "../node", log)
	wantError(t, err, "is not a valid name")
	_, err = OpenClient(dir, "eve", log)
	wantError(t, err, "client.eve.crt does not exist")
	ok(t, os.Remove(certFile(dir, "client.root")))
	if s, err := OpenClient(dir, "", log); err != nil || s.Identity().Name != "alice" {
		t.Errorf("the only client: %v", err)
	}
	ok(t, os.Remove(certFile(dir, "client.alice")))
	_, err = OpenClient(dir, "", log)
	wantError(t, err, "has no certificate of a client", "create-client")
	_, err = OpenClient(filepath.Join(dir, "absent"), "", log)
	wantError(t, err, "does not exist")
}
