package commands

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/clitest"
)

// Commands use the client certificate that the flags name.
func TestCommandsWithCertificates(t *testing.T) {
	create := func(args ...string) {
		clitest.ReadJSON(t, clitest.Command{}.Run(t, append([]string{"cert", "-o", "json"}, args...)...), new(any))
	}
	dir := filepath.Join(t.TempDir(), "certs")
	create("create-ca", "--certs-dir", dir)
	create("create-node", "127.0.0.1", "--certs-dir", dir)
	create("create-client", "alice", "--certs-dir", dir)
	other := filepath.Join(t.TempDir(), "certs")
	create("create-ca", "--certs-dir", other)
	create("create-client", "alice", "--certs-dir", other)
	address := clitest.ServeTLS(t, dir, &clitest.Cluster{Nodes: []*kiloraftpb.NodeInfo{{Id: 7}}})
	list := func(args ...string) clitest.Result {
		return clitest.Command{}.Run(t, append([]string{"node", "list", "--endpoints", address}, args...)...)
	}
	list("--certs-dir", dir).Succeeds(t, "7")
	for what, c := range map[string]struct {
		args    []string
		code    int
		message string
	}{
		"plaintext":         {nil, cli.ExitFailed, address + " requires TLS; pass --certs-dir"},
		"another authority": {[]string{"--certs-dir", other}, cli.ExitFailed, "is not signed by an authority that is trusted here"},
		"no such client":    {[]string{"--certs-dir", dir, "--client", "eve"}, cli.ExitFailed, "client.eve.crt does not exist; kiloraft cert create-client eve makes it"},
		"no such folder":    {[]string{"--certs-dir", filepath.Join(dir, "x")}, cli.ExitFailed, "does not exist"},
	} {
		r := list(c.args...)
		if r.Code != c.code || !strings.Contains(r.Stderr, c.message) || strings.Contains(r.Stderr, "desc =") || strings.Count(r.Stderr, "\n") != 1 {
			t.Errorf("%s: %+v", what, r)
		}
	}
	create("create-client", "bob", "--certs-dir", dir)
	list("--certs-dir", dir).Fails(t, cli.ExitUsage, "--client is missing: "+dir+" holds the certificates of several clients, alice, bob; name one")
	list("--certs-dir", dir, "--client", "bob").Succeeds(t)
	plain := clitest.Serve(t, &clitest.Cluster{})
	clitest.Command{}.Run(t, "node", "list", "--endpoints", plain, "--certs-dir", dir, "--client", "bob").Fails(t, cli.ExitFailed, plain+" does not speak TLS; leave --certs-dir out")
}
