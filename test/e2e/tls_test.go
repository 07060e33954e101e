package e2e

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/network/certs"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/clustertest/waittest"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// createCerts runs a `kiloraft cert` command.
func createCerts(t *testing.T, args ...string) {
	t.Helper()
	if o := run(t, "", append([]string{"cert"}, args...)...); o.Code != 0 {
		t.Fatalf("kiloraft cert %v: exit code %d: %s", args, o.Code, o.Stderr)
	}
}

// secureCluster is a cluster with mutual TLS. Each node has its own folder of certificates, as
// if it were on its own machine. The clients "app" (role client) and "ops" (role admin) share one.
type secureCluster struct {
	*cluster
	caDir       string
	clientCerts string
}

func startSecureCluster(t *testing.T, nodes, shards int) *secureCluster {
	t.Helper()
	return startSecureClusterWith(t, nodes, shards, func(string) []string { return nil })
}

// startSecureClusterWith gives each node more flags, which may depend on the folder of its certificates.
func startSecureClusterWith(t *testing.T, nodes, shards int, flags func(certsDir string) []string) *secureCluster {
	t.Helper()
	c := &secureCluster{cluster: newCluster(t)}
	c.caDir, c.clientCerts = filepath.Join(c.Dir, "ca"), filepath.Join(c.Dir, "clients")
	c.auth, c.adminAuth = c.certFlags("app"), c.certFlags("ops")
	createCerts(t, "create-ca", "--certs-dir", c.caDir)
	createCerts(t, "create-client", "app", "--certs-dir", c.clientCerts, "--ca-dir", c.caDir)
	createCerts(t, "create-client", "ops", "--admin", "--certs-dir", c.clientCerts, "--ca-dir", c.caDir)
	c.startNodes(nodes, shards, func(node int) []string {
		createCerts(t, "create-node", "127.0.0.1", "--certs-dir", c.nodeCerts(node), "--ca-dir", c.caDir)
		return append(flags(c.nodeCerts(node)), "--certs-dir", c.nodeCerts(node))
	})
	return c
}

func (c *secureCluster) nodeCerts(node int) string {
	return filepath.Join(c.Dir, fmt.Sprintf("certs%d", node))
}

func (c *secureCluster) certFlags(name string) []string {
	return []string{"--certs-dir", c.clientCerts, "--client", name}
}

// as runs a command with the certificate of a client.
func (c *secureCluster) as(name string, args ...string) output {
	return c.run(append(args, c.certFlags(name)...)...)
}

// clientAs returns a client of the library with a certificate.
func (c *secureCluster) clientAs(name string) *client.Client {
	return c.clientWith(client.Options{CertsDir: c.clientCerts, CertName: name})
}

// TestMutualTLS connects to a cluster with valid and invalid certificates, and checks what each
// role may do.
func TestMutualTLS(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	c := startSecureCluster(t, 3, 4)
	first := c.Nodes[0]
	for _, args := range [][]string{{"kv", "put", "k", "v"}, {"kv", "get", "k"}, {"kv", "scan"}, {"status"}, {"node", "list"}, {"shard", "list"},
		{"settings", "list"}, {"debug", "key", "k"}, {"bench", "put", "--clients", "8", "--duration", "1s", "--warmup", "0s", "--keys", "100"}} {
		for _, name := range []string{"app", "ops"} {
			if o := c.as(name, args...); o.Code != 0 {
				t.Errorf("%v as %s: exit code %d: %s", args, name, o.Code, o.Stderr)
			}
		}
	}
	t.Run("roles", func(t *testing.T) {
		set := []string{"settings", "set", "kv.retention", "20m"}
		expectFailure(t, c.as("app", set...), 1, "denied", "needs the role admin", `"app" (role client)`)
		if o := c.as("ops", set...); o.Code != 0 {
			t.Errorf("an admin: exit code %d: %s", o.Code, o.Stderr)
		}
		// The certificate of a node, in a file that is named for a client, is refused.
		renamed := filepath.Join(c.Dir, "renamed")
		if err := os.CopyFS(renamed, os.DirFS(c.nodeCerts(1))); err != nil {
			t.Fatal(err)
		}
		for _, suffix := range []string{".crt", ".key"} {
			if err := os.Chmod(filepath.Join(renamed, "node"+suffix), 0o600); err != nil {
				t.Fatal(err)
			}
			if err := os.Rename(filepath.Join(renamed, "node"+suffix), filepath.Join(renamed, "client.node"+suffix)); err != nil {
				t.Fatal(err)
			}
		}
		expectFailure(t, c.run("status", "--certs-dir", renamed), 1, "(role node), and a client's or admin's is needed")
	})
	t.Run("client library", func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
		defer cancel()
		if kv, err := c.clientAs("app").Get(ctx, []byte("k")); err != nil || string(kv.Value) != "v" {
			t.Errorf("got %q, %v", kv.Value, err)
		}
		_, err := client.Open(ctx, client.Options{Endpoints: c.Endpoints()})
		if !errors.As(err, new(*shard.DeniedError)) {
			t.Errorf("without a certificate: %v", err)
		}
	})
	t.Run("plaintext", func(t *testing.T) {
		expectFailure(t, c.run("kv", "get", "k"), 1, "requires TLS", "--certs-dir")
		expectFailure(t, c.run("status"), 1, "requires TLS", "--certs-dir")
		first.waitLog("it does not speak TLS")
	})
	t.Run("a certificate of another authority", func(t *testing.T) {
		eve := filepath.Join(c.Dir, "eve")
		createCerts(t, "create-ca", "--certs-dir", eve)
		createCerts(t, "create-client", "eve", "--admin", "--certs-dir", eve)
		expectFailure(t, c.run("kv", "get", "k", "--certs-dir", eve), 1, "denied", "is not signed by an authority that is trusted here")
		// The client refused the node so far. Now it trusts the cluster's authority, and the
		// node refuses the client.
		writeFile(t, filepath.Join(eve, "ca.crt"), readFile(t, filepath.Join(c.caDir, "ca.crt"))+readFile(t, filepath.Join(eve, "ca.crt")))
		expectFailure(t, c.run("kv", "get", "k", "--certs-dir", eve), 1, "denied", "it is not signed by an authority that the node trusts")
		first.waitLog(`(role admin), is not signed by an authority that is trusted here`)
		// A node with a certificate of that authority cannot join.
		createCerts(t, "create-node", "127.0.0.1", "--certs-dir", eve)
		o := run(t, "", "start", "--certs-dir", eve, "--store", filepath.Join(c.Dir, "eve-store"), "--listen", "127.0.0.1:0", "--http", "", "--join", first.Address)
		expectFailure(t, o, 1, "--join "+first.Address, "it is not signed by an authority that the node trusts")
	})
	t.Run("an endpoint that is not in the certificate", func(t *testing.T) {
		_, port, _ := strings.Cut(first.Address, ":")
		expectFailure(t, run(t, "localhost:"+port, "status", "--certs-dir", c.clientCerts, "--client", "app"), 1, "is for 127.0.0.1 and not for localhost")
	})
	t.Run("expired certificates", func(t *testing.T) {
		old := filepath.Join(c.Dir, "old")
		r := certs.Request{Dir: old, CADir: c.caDir, ValidFor: time.Hour, Now: time.Now().Add(-48 * time.Hour)}
		if _, err := certs.CreateClient(r, "old", false); err != nil {
			t.Fatal(err)
		}
		if _, err := certs.CreateNode(r, []string{"127.0.0.1"}); err != nil {
			t.Fatal(err)
		}
		expectFailure(t, c.run("status", "--certs-dir", old), 1, "client.old.crt", "expired on 2")
		o := run(t, "", "start", "--certs-dir", old, "--store", filepath.Join(c.Dir, "old-store"), "--listen", "127.0.0.1:0", "--http", "")
		expectFailure(t, o, 1, "node.crt", "expired on 2")
	})
	t.Run("an advertised address that is not in the certificate", func(t *testing.T) {
		o := run(t, "", "start", "--certs-dir", c.nodeCerts(1), "--store", filepath.Join(c.Dir, "other-store"), "--listen", "127.0.0.1:0", "--advertise", "localhost:7400", "--http", "")
		expectFailure(t, o, 1, "node.crt", "is for 127.0.0.1 and not for localhost")
	})
	c.waitHealthy()
}

// TestCertificatesReload replaces the authority and all certificates of a running cluster. No
// node restarts, and the cluster stays healthy.
func TestCertificatesReload(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	c := startSecureCluster(t, 3, 2)
	if o := c.as("app", "kv", "put", "k", "v"); o.Code != 0 {
		t.Fatal(o.Stderr)
	}
	next := filepath.Join(c.Dir, "next-ca")
	createCerts(t, "create-ca", "--certs-dir", next)
	newCA := readFile(t, filepath.Join(next, "ca.crt"))
	bothCAs := readFile(t, filepath.Join(c.caDir, "ca.crt")) + newCA
	folders := []string{c.clientCerts}
	for i := range c.Nodes {
		folders = append(folders, c.nodeCerts(i+1))
	}
	// 1. All nodes and clients trust both authorities.
	for _, dir := range folders {
		writeFile(t, filepath.Join(dir, "ca.crt"), bothCAs)
	}
	c.connectUntilLogged("certificates reloaded", 1)
	// 2. All get certificates of the new authority, except for the client "ops".
	for i := range c.Nodes {
		createCerts(t, "create-node", "127.0.0.1", "--certs-dir", c.nodeCerts(i+1), "--ca-dir", next, "--overwrite")
	}
	createCerts(t, "create-client", "app", "--certs-dir", c.clientCerts, "--ca-dir", next, "--overwrite")
	c.connectUntilLogged("certificates reloaded", 2)
	// 3. The nodes no longer trust the old authority, and refuse "ops".
	for _, dir := range folders[1:] {
		writeFile(t, filepath.Join(dir, "ca.crt"), newCA)
	}
	c.connectUntilLogged("certificates reloaded", 3)
	expectFailure(t, c.as("ops", "status"), 1, "denied", "it is not signed by an authority that the node trusts")
	// A node whose new certificate is invalid goes on with the old one.
	writeFile(t, filepath.Join(c.nodeCerts(1), "node.crt"), "junk")
	c.connectUntilLogged("new certificates are invalid", 1, c.Nodes[0])
	if o := c.as("app", "kv", "get", "k"); o.Code != 0 || !strings.Contains(o.Stdout, "v") {
		t.Errorf("with the new certificates: exit code %d: %s", o.Code, o.Stderr)
	}
	c.waitHealthy()
}

// connectUntilLogged connects to each node, by default to all, until text is in its log count
// times. Nodes look for new certificates when a client connects.
func (c *secureCluster) connectUntilLogged(text string, count int, nodes ...*process) {
	c.t.Helper()
	if len(nodes) == 0 {
		nodes = c.Nodes
	}
	for _, p := range nodes {
		waittest.Until(c.t, fmt.Sprintf("the log of %s has %q %d times", p.name, text, count), func() bool {
			run(c.t, p.Address, "node", "list", "--certs-dir", c.clientCerts, "--client", "app")
			return strings.Count(readFile(c.t, p.LogFile), text) >= count
		})
	}
}

// TestSecureDemo runs `demo --secure`, which creates certificates. The commands that it executes
// use them.
func TestSecureDemo(t *testing.T) {
	o := run(t, "", "demo", "--secure", "--nodes", "1", "--shards", "2", "--exec",
		"kiloraft kv put k v -o json >/dev/null && kiloraft kv get k && kiloraft settings set kv.retention 20m >/dev/null && kiloraft bench put --clients 4 --duration 1s --warmup 0s -o json >/dev/null")
	if o.Code != 0 || !strings.HasPrefix(o.Stdout, "v") {
		t.Errorf("exit code %d: %s%s", o.Code, o.Stdout, o.Stderr)
	}
}
