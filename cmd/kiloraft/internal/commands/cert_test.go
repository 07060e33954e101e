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
	address := clitest.ServeTLS(t, dir, &clitest.Cluster{OnListNodes: func() (*kiloraftpb.ListNodesResponse, error) {
		return &kiloraftpb.ListNodesResponse{Nodes: []*kiloraftpb.NodeInfo{{Id: 7}}}, nil
	}})
	list := func(args ...string) clitest.Result {
		return clitest.Command{}.Run(t, append([]string{"node", "list", "--endpoints", address}, args...)...)
	}
	if r := list("--certs-dir", dir); r.Code != cli.ExitDone || !strings.Contains(r.Stdout, "7") {
		t.Errorf("with the only client: %+v", r)
	}
	for what, c := range map[string]struct {
		args    []string
		code    int
		message string
	}{
		"plaintext":         {nil, cli.ExitFailed, address + " speaks TLS; name certificates (--certs-dir)"},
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
	if r := list("--certs-dir", dir); r.Code != cli.ExitUsage || !strings.Contains(r.Stderr, "--client is missing: "+dir+" holds the certificates of several clients, alice, bob; name one") {
		t.Errorf("with two clients: %+v", r)
	}
	if r := list("--certs-dir", dir, "--client", "bob"); r.Code != cli.ExitDone {
		t.Errorf("with one of two clients: %+v", r)
	}
	plain := clitest.Serve(t, &clitest.Cluster{})
	if r := (clitest.Command{}).Run(t, "node", "list", "--endpoints", plain, "--certs-dir", dir, "--client", "bob"); r.Code != cli.ExitFailed || !strings.Contains(r.Stderr, plain+" does not speak TLS; leave --certs-dir out") {
		t.Errorf("TLS at a plaintext port: %+v", r)
	}
}
