package commands

import (
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/clitest"
	"github.com/kiloraft/kiloraft/etcd/datadir"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/porttest"
)

func TestEtcdctlCommandsGetAHint(t *testing.T) {
	for line, hint := range map[string]string{
		"member list":              "did you mean node list?",
		"member remove 3":          "did you mean node decommission?",
		"member frob":              "did you mean node?",
		"kv get --prefix a":        "unknown flag: --prefix; did you mean kv scan --prefix?",
		"kv get a --prefix":        "did you mean kv scan --prefix?",
		"kv del --prefix a":        "did you mean kv del-range --prefix?",
		"status -w json":           "did you mean -o json?",
		"kv get a --cacert ca.crt": "pass --certs-dir",
		"kv get a --count-only":    "`kiloraft usage PREFIX`",
		"kv get a --prefixx":       "unknown flag: --prefixx (see",
	} {
		clitest.Command{}.Run(t, strings.Fields(line)...).Fails(t, cli.ExitUsage, hint)
	}
}

func TestConnectionAdviceOnlyIfNoNodeResponded(t *testing.T) {
	dir := datadir.Dir(t.TempDir())
	if err := os.Mkdir(filepath.Join(string(dir), "member"), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := dir.SaveCommandFlags("--certs-dir member"); err != nil {
		t.Fatal(err)
	}
	const member, running = "To reach the member", "connection refused; is the node running? Check --endpoints"
	c, dead := clitest.Command{Env: map[string]string{"ETCD_DATA_DIR": string(dir)}}, porttest.Reserve(t)
	r := c.Run(t, "node", "list", "--endpoints", dead)
	if r.Code != cli.ExitFailed || !strings.Contains(r.Stderr, member) || !strings.Contains(r.Stderr, running) {
		t.Errorf("without a node: %+v", r)
	}
	for _, failure := range []error{shard.ErrUnavailable, &shard.InvalidError{Field: "request", Reason: "is odd"}} {
		address := clitest.Serve(t, &clitest.Cluster{
			OnListNodes: func() (*kiloraftpb.ListNodesResponse, error) { return nil, failure },
		})
		r := c.Run(t, "node", "list", "--endpoints", dead+","+address)
		if r.Code != cli.ExitFailed || strings.Contains(r.Stderr, member) || strings.Contains(r.Stderr, "running?") {
			t.Errorf("after %v: %+v", failure, r)
		}
	}
}

func TestHTTPPortGetsAHint(t *testing.T) {
	server := httptest.NewServer(http.NotFoundHandler())
	defer server.Close()
	clitest.Command{}.Run(t, "node", "list", "--endpoints", server.Listener.Addr().String()).
		Fails(t, cli.ExitFailed, "seems to be an HTTP port", "cluster port")
}
