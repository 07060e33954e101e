package console

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// TestCertificates opens a node with mutual TLS and users in browsers that have a client certificate.
func TestCertificates(t *testing.T) {
	for _, name := range []string{"openssl", "certutil", "pk12util"} {
		cputest.NeedTool(t, name)
	}
	dir := t.TempDir()
	in := func(name string) string { return filepath.Join(dir, name) }
	execute(t, *binary, "cert", "create-ca", "--certs-dir", in("ca"))
	execute(t, *binary, "cert", "create-node", "127.0.0.1", "--ca-dir", in("ca"), "--certs-dir", in("node"))
	execute(t, *binary, "cert", "create-client", "ops", "--admin", "--ca-dir", in("ca"), "--certs-dir", in("ops"))
	execute(t, *binary, "cert", "create-client", "alice", "--ca-dir", in("ca"), "--certs-dir", in("alice"))
	c := newCluster(t)
	c.Flags = append(c.Flags, "--certs-dir", in("ops"))
	n := c.startNode(t, "--certs-dir", in("node"))
	c.run(t, "init", "--shards", "1")
	c.awaitHealth(t)
	c.run(t, "kv", "put", "app/colour", "blue")
	c.run(t, "kv", "put", "other/secret", "hidden")
	c.run(t, "user", "add", "root", "--new-user-password", "secret")
	c.run(t, "user", "grant-role", "root", "root")

	t.Run("Client", func(t *testing.T) {
		b := c.openWithCertificate(t, in("alice"), "alice")
		b.awaitText("alice", n.Address)
		b.expectNoText("Log in") // a password would be ignored

		b.tolerate(`status of 403|` + unanswered) // calls that are under way
		c.run(t, "auth", "enable")
		b.awaitText("certificate is for alice, but the cluster has no user with that name")
		b.inspect("certificate-of-no-user")

		c.run(t, "role", "add", "app")
		c.run(t, "role", "grant-permission", "app", "read", "--prefix", "app/")
		c.run(t, "user", "add", "alice", "--new-user-password", "hers")
		c.run(t, "user", "grant-role", "alice", "app")
		b.expectTexts(".keys-name", "colour")
		b.click("Watch")
		b.awaitWatch("live")
		c.run(t, "kv", "put", "app/colour", "green")
		b.expectTexts(changedKeys, "colour")
		b.visit("shards")
		b.awaitText("Only users with the root role")

		b.click("Log in")
		b.awaitText("certificate identifies you as alice")
		b.inspectBoth("certificate-login")
		b.logIn("root", "secret")
		b.awaitText("(meta shard)", "Log out")
		b.inspectBoth("certificate-and-password")
		b.click("Log out")
		b.await(`document.querySelector('main h1')?.textContent === 'Keys' && location.hash === '#/'`)
		b.expectTexts(".user-name", "alice")

		b.click("Log in")
		b.logIn("alice", "hers") // who she is already
		b.awaitText("Log out")
	})
	t.Run("Admin", func(t *testing.T) {
		c.run(t, "auth", "enable")
		b := c.openWithCertificate(t, in("ops"), "ops")
		b.awaitText("authentication on", n.Address)
		b.expectTexts("#user > *", "ops")
		b.visit(keysRoute("key", "other/secret"))
		b.awaitText("hidden")
		c.run(t, "shard", "split", "--at", "other/")
		b.visit("events")
		b.awaitText("split from shard 2 at other/")
		b.visit("heatmap")
		b.awaitText("split from shard 2")
	})
}

func execute(t *testing.T, name string, args ...string) {
	t.Helper()
	if output, err := exec.Command(name, args...).CombinedOutput(); err != nil {
		t.Fatalf("%s %q: %v: %s", name, args, err, output)
	}
}

// openWithCertificate starts a browser in a home of its own, which has a client's certificate and its authority. It opens the HTTP port.
func (c *cluster) openWithCertificate(t *testing.T, certsDir, client string) *tab {
	home := t.TempDir()
	database, profile, bundle := filepath.Join(home, ".pki", "nssdb"), filepath.Join(home, "profile"), filepath.Join(home, "client.p12")
	for _, dir := range []string{database, filepath.Join(profile, "Default")} {
		if err := os.MkdirAll(dir, 0o700); err != nil {
			t.Fatal(err)
		}
	}
	files := filepath.Join(certsDir, "client."+client)
	execute(t, "openssl", "pkcs12", "-export", "-in", files+".crt", "-inkey", files+".key", "-out", bundle, "-passout", "pass:secret")
	execute(t, "certutil", "-d", "sql:"+database, "-N", "--empty-password")
	execute(t, "certutil", "-d", "sql:"+database, "-A", "-n", "authority", "-t", "C,,", "-i", filepath.Join(certsDir, "ca.crt"))
	execute(t, "pk12util", "-d", "sql:"+database, "-i", bundle, "-W", "secret")
	// Without this setting a dialog asks which certificate to show.
	const preferences = `{"profile":{"content_settings":{"exceptions":{"auto_select_certificate":{"https://127.0.0.1:*,*":{"setting":{"filters":[{}]}}}}}}}`
	if err := os.WriteFile(filepath.Join(profile, "Default", "Preferences"), []byte(preferences), 0o600); err != nil {
		t.Fatal(err)
	}
	b := c.observeTab(t, desktop, startBrowser(t, chromedp.Env("HOME="+home), chromedp.UserDataDir(profile)), nil)
	b.open("https://" + c.Nodes[0].HTTP)
	return b
}
