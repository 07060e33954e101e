package commands

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/clitest"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/connection"
	"github.com/kiloraft/kiloraft/internal/input"
)

// serveCluster serves a cluster whose only node has a telling address.
func serveCluster(t *testing.T, id byte, name string) string {
	return clitest.Serve(t, &clitest.Cluster{ID: id, Nodes: []*kiloraftpb.NodeInfo{{Id: 1, Address: name}}})
}

func TestContextSelectsACluster(t *testing.T) {
	prod, test := serveCluster(t, 1, "prod-node"), serveCluster(t, 2, "test-node")
	c := clitest.Command{Env: map[string]string{"HOME": t.TempDir()}}
	c.Run(t, "context", "list", "-o", "json").IsJSON(t, cli.ExitDone, `[]`)
	c.Run(t, "context", "save", "prod", "--endpoints", prod).Succeeds(t, `saved context "prod"`)
	c.Run(t, "context", "list").Succeeds(t, "prod", prod)
	c.Run(t, "node", "list", "--context", "prod").Succeeds(t, "prod-node")
	c.Run(t, "node", "list", "--endpoints", test).Succeeds(t, "test-node")

	const update = "`kiloraft context save prod --context prod`"
	c.Run(t, "node", "list", "--context", "prod", "--endpoints", test).Fails(t, cli.ExitFailed, update)
	c.Run(t, "status", "--wait", "--context", "prod", "--endpoints", test).Fails(t, cli.ExitFailed, update)
	c.Env["KILORAFT_ENDPOINTS"] = test
	c.Run(t, "node", "list").Succeeds(t, "test-node") // no context is current
	c.Run(t, "node", "list", "--context", "prod").Succeeds(t, "prod-node")
	c.Env["KILORAFT_CONTEXT"] = "prod\r\n" // a script that names its own endpoints is not sent to prod
	c.Run(t, "node", "list").Fails(t, cli.ExitFailed, update)

	c.Run(t, "context", "save", "prod").Succeeds(t, "saved")
	delete(c.Env, "KILORAFT_ENDPOINTS")
	c.Run(t, "node", "list").Succeeds(t, "test-node")

	c.Run(t, "context", "delete", "prod").Succeeds(t, "deleted")
	c.Run(t, "context", "delete", "prod").Fails(t, cli.ExitNotFound, "does not exist")
	c.Run(t, "node", "list").Fails(t, cli.ExitUsage, "does not exist", "comes from KILORAFT_CONTEXT")
	for _, unconnected := range []string{"version", "context list", "help kv", "completion bash"} {
		c.Run(t, strings.Fields(unconnected)...).Succeeds(t)
	}
}

func TestContextHasOneCluster(t *testing.T) {
	prod, other, test := serveCluster(t, 1, "prod-1"), serveCluster(t, 1, "prod-2"), serveCluster(t, 2, "test-node")
	c := clitest.Command{Env: map[string]string{"HOME": t.TempDir()}}
	c.Run(t, "context", "save", "prod", "--endpoints", prod+","+test).Fails(t, cli.ExitFailed, "two clusters", test)
	c.Run(t, "context", "list", "-o", "json").IsJSON(t, cli.ExitDone, `[]`)
	c.Run(t, "context", "save", "prod", "--endpoints", prod+","+other).Succeeds(t, "saved")
}

func TestContextExplainsKubectlsCommands(t *testing.T) {
	var c clitest.Command
	c.Run(t, "context", "use", "prod").Fails(t, cli.ExitUsage, "KILORAFT_CONTEXT")
	c.Run(t, "context", "current").Fails(t, cli.ExitUsage, "KILORAFT_CONTEXT")
	c.Run(t, "context", "show", "prod").Fails(t, cli.ExitUsage, "kiloraft context list")
	c.Run(t, "context", "rm", "prod").Fails(t, cli.ExitUsage, "did you mean delete")
}

func TestContextFiles(t *testing.T) {
	config, address := t.TempDir(), serveCluster(t, 1, "prod-node")
	c := clitest.Command{Env: map[string]string{"XDG_CONFIG_HOME": config}}
	for _, name := range []string{"../x", ".", "a b", "a/b", "$(x)", strings.Repeat("x", 65)} {
		c.Run(t, "context", "save", name, "--endpoints", address).Fails(t, cli.ExitUsage, "not a valid context name")
	}
	c.Run(t, "context", "save", "prod", "--endpoints", address).Succeeds(t)
	path := filepath.Join(config, "kiloraft", "contexts", "prod.json")
	text, err := os.ReadFile(path)
	if info, statErr := os.Stat(path); err != nil || statErr != nil || info.Mode().Perm() != 0o600 {
		t.Fatal(info, err, statErr)
	}
	write := func(text string) {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write(input.ByteOrderMark + strings.ReplaceAll(string(text), "\n", "\r\n"))
	c.Run(t, "node", "list", "--context", "prod").Succeeds(t, "prod-node")
	write(strings.ReplaceAll(string(text), "\n", "\r"))
	c.Run(t, "node", "list", "--context", "prod").Fails(t, cli.ExitUsage, "CR alone; save it as UTF-8")
	for _, damaged := range []string{"", "{", `{"endpoints":["127.0.0.1:1"]}`} {
		write(damaged)
		c.Run(t, "node", "list", "--context", "prod").Fails(t, cli.ExitUsage, "is not a valid context")
	}
	if r := c.Run(t, "context", "list"); r.Code != cli.ExitDone || !strings.Contains(r.Stderr, path) {
		t.Errorf("%+v", r)
	}
	c.Run(t, "context", "delete", "prod").Succeeds(t)
	clitest.Command{}.Run(t, "context", "list").Fails(t, cli.ExitFailed, "set HOME")
}

// These commands have a flag of their own with the name of a connection flag.
func TestContextLeavesACommandsOwnFlagsAlone(t *testing.T) {
	c := clitest.Command{Env: map[string]string{"HOME": t.TempDir()}}
	address := serveCluster(t, 1, "prod-node")
	c.Run(t, "context", "save", "prod", "--endpoints", address).Succeeds(t)
	var reached []string
	c.Commands = func(cc *cli.Context) []*cobra.Command {
		cc.OpenClient = func(_ context.Context, target connection.Target) (*client.Client, error) {
			reached = target.Endpoints
			return nil, errors.New("no cluster")
		}
		return All(cc, nil)
	}
	c.Run(t, "import", "etcd", "--snapshot", "etcd.db", "--context", "prod").Fails(t, cli.ExitFailed, "no cluster")
	if !slices.Equal(reached, []string{address}) {
		t.Errorf("the import went to %v", reached)
	}
}
