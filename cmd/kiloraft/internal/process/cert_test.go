package process

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/clitest"
)

// runCert runs a cert command and returns its record.
func runCert(t *testing.T, args ...string) certRecord {
	t.Helper()
	var c certRecord
	clitest.ReadJSON(t, clitest.Command{}.Run(t, append(append([]string{"cert"}, args...), "-o", "json")...), &c)
	return c
}

func TestCertRecords(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "certs")
	ca := runCert(t, "create-ca", "--certs-dir", dir)
	node := runCert(t, "create-node", "n1", "10.0.0.1", "--certs-dir", dir)
	alice := runCert(t, "create-client", "alice", "--certs-dir", dir, "--valid-for", "90d")
	root := runCert(t, "create-client", "root", "--admin", "--certs-dir", dir)
	for _, c := range []struct {
		got              certRecord
		kind, role, name string
		days             int
	}{{ca, "ca", "", ca.Name, 3650}, {node, "node", "node", "n1", 1825}, {alice, "client", "client", "alice", 90}, {root, "client", "admin", "root", 365}} {
		days := int(time.Until(c.got.ValidUntil).Round(time.Hour).Hours() / 24)
		if c.got.Kind != c.kind || c.got.Role != c.role || c.got.Name != c.name || days != c.days || c.got.Serial == "" {
			t.Errorf("made %+v (%d days)", c.got, days)
		}
		for _, file := range []string{c.got.Certificate, c.got.Key} {
			if _, err := os.Stat(file); err != nil || filepath.Dir(file) != dir {
				t.Errorf("file %s: %v", file, err)
			}
		}
	}
	if strings.Join(node.Hosts, " ") != "n1 10.0.0.1" || !strings.Contains(ca.Name, "kiloraft CA") {
		t.Errorf("made %+v, %+v", node, ca)
	}
	r := clitest.Command{}.Run(t, "cert", "create-client", "alice", "--certs-dir", dir)
	r.Fails(t, cli.ExitFailed, "client.alice.key exists already; --overwrite replaces it\n")
	r = clitest.Command{}.Run(t, "cert", "create-client", "alice", "--certs-dir", dir, "--overwrite")
	r.Succeeds(t, "client       alice (role client)\nvalid until  2", "key          "+alice.Key+" (secret)\n")
	away := filepath.Join(t.TempDir(), "n2")
	clitest.Command{}.Run(t, "cert", "create-node", "n2", "--certs-dir", away, "--ca-dir", dir).Succeeds(t, "node         n2\n")
	if _, err := os.Stat(filepath.Join(away, "ca.crt")); err != nil {
		t.Error(err)
	}
}

func TestCertCommandsIgnoreWhatSurroundsAValue(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, args := range [][]string{
		{"create-ca", "--valid-for", "52 weeks", "--certs-dir", "ca\r"},
		{"create-node", "n1,", "n2,10.0.0.1\r", "--ca-dir", "ca\r", "--certs-dir", " node"},
		{"create-client", "app\r", "--ca-dir", "ca", "--certs-dir", "node"},
	} {
		if r := (clitest.Command{}).Run(t, append([]string{"cert"}, args...)...); r.Code != cli.ExitDone || args[0] == "create-node" && !strings.Contains(r.Stdout, "n1, n2, 10.0.0.1\n") {
			t.Errorf("%q: %+v", args, r)
		}
	}
	for _, file := range []string{"ca/ca.key", "node/node.crt", "node/client.app.crt"} {
		if _, err := os.Stat(file); err != nil {
			t.Error(err)
		}
	}
}
