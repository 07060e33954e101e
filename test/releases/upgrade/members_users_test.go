//go:build releases

package upgrade

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/network/certs/certstest"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
	"github.com/kiloraft/kiloraft/test/kit/porttest"
	"github.com/kiloraft/kiloraft/test/releases/releasetest"
)

// TestRollingUpgradeOfMembersWithUsers has one authority for members and clients, and authentication on. No operation
// of a user may fail, and no command with a member's certificate. A user has no further rights at a peer URL.
func TestRollingUpgradeOfMembersWithUsers(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	old, ca := lastRelease(t), certstest.NewAuthority(t, "etcd")
	c := newCluster(t, releasetest.NewNode(t), releasetest.NewNode(t), releasetest.NewNode(t))
	var peers, list, certs []string
	for i := range c.Nodes {
		peers, certs = append(peers, porttest.Reserve(t)), append(certs, issueFolder(t, ca, fmt.Sprint("m", i)))
		list = append(list, fmt.Sprintf("m%d=https://%s", i, peers[i]))
	}
	start := func(i int, binary string) {
		n, peer := c.Nodes[i], "https://"+peers[i]
		n.LogFile = filepath.Join(t.TempDir(), "log")
		args := []string{"etcd", "--name", fmt.Sprint("m", i), "--data-dir", n.Store,
			"--listen-client-urls", "https://" + n.Address, "--listen-metrics-urls", "http://" + n.HTTP,
			"--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer,
			"--initial-cluster", strings.Join(list, ",")}
		for _, prefix := range []string{"--", "--peer-"} {
			args = append(args, prefix+"cert-file", certs[i]+"/peer.crt", prefix+"key-file", certs[i]+"/peer.key",
				prefix+"trusted-ca-file", ca.CertFile, prefix+"client-cert-auth")
		}
		if err := n.Exec(binary, args...); err != nil {
			t.Fatal(err)
		}
		n.Node.Process().EndWithTest(t)
	}
	run := func(binary, certsDir, address, line string) error {
		return releasetest.Run(t, binary, append(strings.Fields(line), "--endpoints", address, "--certs-dir", certsDir,
			"--timeout", releasetest.Patience.String())...).Decode(nil)
	}
	asNextMember := func(binary string, i int, lines ...string) {
		t.Helper()
		for _, line := range lines {
			if err := run(binary, certs[(i+1)%len(certs)], peers[i], line); err != nil {
				t.Fatal(err)
			}
		}
	}
	for i := range c.Nodes {
		start(i, old)
	}
	for _, n := range c.Nodes {
		n.AwaitReady()
	}
	// One member's certificate names a user without rights, as for a health check.
	asNextMember(old, 0, "user add root --no-password", "user grant-role root root", "user add m1 --no-password",
		"user add app --no-password", "role add load", "role grant-permission load readwrite etcd --prefix",
		"user grant-role app load", "kv put secret 1", "auth enable")
	app := issueFolder(t, ca, "app")
	clients := c.startLoads(loadConfig{name: "etcd", program: todaysLoad, etcd: true, workers: *workers,
		rate: lightRate, certs: ca.CertFile + "," + app + "/peer.crt," + app + "/peer.key"})
	restart := func(binary string, members ...int) {
		for _, i := range members {
			clients.progress()
			c.Nodes[i].Stop()
			start(i, binary)
			c.Nodes[i].AwaitReady()
			asNextMember(old, i, "kv get secret", "node list")
			asNextMember(today, i, "kv get secret", "node list")
		}
	}
	restart(today, 0, 1, 2)
	for _, address := range peers {
		if err := run(old, app, address, "kv get secret"); err == nil || !strings.Contains(err.Error(), `"app"`) {
			t.Errorf("a user reads another's key at a peer URL: %v", err)
		}
	}
	restart(old, 0)
	restart(today, 0)
	asNextMember(today, 0, "upgrade finalize")
	restart(today, 1)
	clients.progress()
	t.Logf("none failed of %v", clients.finish()[0])
}

// issueFolder returns a folder with kubeadm's names, whose certificate has both usages and names this machine.
func issueFolder(t *testing.T, ca *certstest.Certificate, name string) string {
	dir, c := t.TempDir(), ca.Issue(name, certstest.Options{Server: true})
	for link, file := range map[string]string{"ca.crt": ca.CertFile, "peer.crt": c.CertFile, "peer.key": c.KeyFile} {
		if err := os.Symlink(file, filepath.Join(dir, link)); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}
