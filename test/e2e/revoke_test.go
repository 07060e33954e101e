package e2e

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

func (c *secureCluster) addAdmin(name string) {
	createCerts(c.t, "create-client", name, "--admin", "--overwrite", "--certs-dir", c.clientCerts, "--ca-dir", c.caDir)
}

// succeedsAs returns the output of a command.
func (c *secureCluster) succeedsAs(name string, args ...string) output {
	c.t.Helper()
	o := c.as(name, args...)
	if o.Code != 0 {
		c.t.Fatalf("%v as %s: exit code %d: %s", args, name, o.Code, o.Stderr)
	}
	return o
}

func (c *secureCluster) expectRevoked(name string, p *process) {
	c.t.Helper()
	expectFailure(c.t, run(c.t, p.Address, append([]string{"kv", "get", "k"}, c.certFlags(name)...)...), 1, "revoked")
}

func TestRevocationWithANodeAwayAndWithoutAQuorum(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	c := startSecureCluster(t, 3, 1)
	c.addAdmin("bob")
	c.succeedsAs("bob", "kv", "put", "k", "v")
	expectFailure(t, c.as("app", "cert", "revoke", "--name", "bob"), 1, "admin")
	expectFailure(t, c.as("bob", "cert", "revoke", "--name", "bob"), 1, "the one that this command uses")
	away := c.Nodes[2]
	expectFailure(t, c.as("ops", "cert", "revoke", filepath.Join(c.nodeCerts(3), "node.crt")), 1, "which is live")
	c.succeedsAs("ops", "cert", "revoke", "--name", "bob", "--dry-run")
	c.succeedsAs("bob", "kv", "get", "k")

	away.Kill()
	c.waitFor(time.Minute, "the node counts as unreachable", func() bool {
		o := c.as("ops", "cert", "revoke", "--name", "bob", "--timeout", "30s")
		return o.Code == 0 && strings.Contains(o.Stderr, "did not confirm")
	})
	away.start()
	c.waitHealthy()
	for _, p := range c.Nodes {
		c.expectRevoked("bob", p)
	}

	c.Nodes[0].Kill()
	c.Nodes[1].Kill()
	away.signal(syscall.SIGTERM)
	away.waitExit()
	away.start()
	c.waitFor(time.Minute, "the last node answers an admin", func() bool {
		o := run(t, away.Address, append([]string{"cert", "status"}, c.certFlags("ops")...)...)
		return o.Code == 0 && strings.Contains(o.Stdout, "bob") && strings.Contains(o.Stderr, "may be outdated")
	})
	c.expectRevoked("bob", away)
	c.Nodes[0].start()
	c.Nodes[1].start()
	c.waitHealthy()

	c.addAdmin("carol")
	for range 2 {
		c.succeedsAs("carol", "cert", "revoke", "--name", "bob", "--undo")
	}
	c.succeedsAs("bob", "kv", "get", "k")
	c.succeedsAs("ops", "cert", "revoke", "--name", "bob")
	c.addAdmin("bob")
	c.succeedsAs("bob", "kv", "get", "k")
}

func TestRevocationOutlastsARestoreToAnEarlierRevision(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	c := startSecureCluster(t, 1, 1)
	c.addAdmin("bob")
	location := filepath.Join(c.Dir, "backup")
	earlier := strings.TrimSpace(strings.TrimPrefix(c.succeedsAs("bob", "kv", "put", "k", "v").Stdout, "revision "))
	c.succeedsAs("ops", "backup", "run", "--once", "--to", location)
	c.succeedsAs("ops", "cert", "revoke", "--name", "bob")
	c.succeedsAs("ops", "kv", "put", "k", "later")
	c.succeedsAs("ops", "backup", "run", "--once", "--to", location)

	for _, flags := range [][]string{nil, {"--replace", "--yes"}} {
		restored := &secureCluster{cluster: newCluster(t), caDir: c.caDir, clientCerts: c.clientCerts}
		restored.auth, restored.adminAuth = c.auth, c.adminAuth
		restored.startNodes(1, 1, func(node int) []string { return []string{"--certs-dir", c.nodeCerts(node)} })
		if flags != nil {
			restored.succeedsAs("bob", "kv", "put", "other", "key")
		}
		restored.succeedsAs("ops", slices.Concat([]string{"restore", "--from", location, "--revision", earlier}, flags)...)
		restored.mustGet("k", "v")
		restored.expectRevoked("bob", restored.Nodes[0])
	}

	// The backup's own cluster has the newer list.
	c.succeedsAs("ops", "cert", "revoke", "--name", "bob", "--undo")
	c.succeedsAs("ops", "restore", "--from", location, "--revision", earlier, "--replace", "--yes")
	c.succeedsAs("bob", "kv", "get", "k")
}

func TestCertStatusChecksEachRoundOfReplacingACA(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	c := startSecureCluster(t, 1, 1)
	type authority struct {
		TrustedBy   []uint64 `json:"trusted_by"`
		SignsNodes  []uint64 `json:"signs_nodes"`
		Connections int      `json:"client_connections"`
	}
	await := func(what string, want ...[3]int) {
		t.Helper()
		c.waitFor(time.Minute, what, func() bool {
			var status struct{ CAs []authority }
			decodeJSON(t, c.succeedsAs("ops", "cert", "status", "-o", "json").Stdout, &status)
			return slices.EqualFunc(status.CAs, want, func(a authority, w [3]int) bool {
				return w == [3]int{len(a.TrustedBy), len(a.SignsNodes), min(a.Connections, 1)}
			})
		})
	}
	trust := func(authorities ...string) {
		var bundle []byte
		for _, dir := range authorities {
			content, err := os.ReadFile(filepath.Join(dir, "ca.crt"))
			if err != nil {
				t.Fatal(err)
			}
			bundle = append(bundle, content...)
		}
		for _, dir := range []string{c.clientCerts, c.nodeCerts(1)} {
			if err := os.WriteFile(filepath.Join(dir, "ca.crt"), bundle, 0o644); err != nil {
				t.Fatal(err)
			}
		}
	}
	oldCA := c.caDir
	c.caDir = filepath.Join(c.Dir, "new-ca")
	createCerts(t, "create-ca", "--certs-dir", c.caDir)
	trust(oldCA, c.caDir)
	await("the node trusts both", [3]int{1, 1, 1}, [3]int{1, 0, 0})
	createCerts(t, "create-node", "127.0.0.1", "--overwrite", "--certs-dir", c.nodeCerts(1), "--ca-dir", c.caDir)
	await("only the client has the old CA", [3]int{1, 0, 1}, [3]int{1, 1, 0})
	c.addAdmin("ops")
	await("nobody has the old CA", [3]int{1, 0, 0}, [3]int{1, 1, 1})
	trust(c.caDir)
	await("the old CA is gone", [3]int{1, 1, 1})
}
