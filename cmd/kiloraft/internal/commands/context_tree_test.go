package commands

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/clitest"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/connection"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/savedcontext"
	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/server"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// withoutCluster has the commands that reach no cluster and open no store. They accept --context, so that an alias can
// pass it to every command.
var withoutCluster = []string{"version", "help", "context list", "context delete", "backup list", "backup verify",
	"cert create-ca", "cert create-node", "cert create-client",
	"completion bash", "completion zsh", "completion fish", "completion powershell"}

// ignoringContext has the commands that act on a cluster that no context can select, and say so.
var ignoringContext = []string{"start", "etcd", "demo"}

// acceptingAnyCluster has the commands that use the endpoints of a context, but not its cluster ID.
var acceptingAnyCluster = []string{"init", "context save"}

// arguments has what a command needs to get as far as its connection. SOURCE is the address of another cluster,
// and COPY is a store that was set aside.
var arguments = map[string]string{
	"demo":   "--nodes 0",
	"kv put": "k v", "kv get": "k", "kv del": "k", "kv cas": "k v --if-absent", "kv edit": "k", "kv history": "k",
	"kv add": "k", "kv append": "k v",
	"kv del-range": "a b", "kv import": "keys.json", "txn": "script", "watch": "--prefix k",
	"lease grant": "1m", "lease revoke": "7a", "lease keep-alive": "7a", "lease show": "7a",
	"node show": "1", "node drain": "1", "node decommission": "1", "ops show": "1", "ops cancel": "1",
	"shard show": "2", "shard split": "--at k", "shard merge": "--at k", "shard unsplit": "--all",
	"shard move": "2 --from 1 --to 2", "shard add-replica": "2 --to 1", "shard remove-replica": "2 --from 1",
	"shard transfer-leader": "2 --to 1", "settings get": "log.level", "settings set": "log.level info",
	"settings reset": "log.level", "config apply": "cluster.yaml",
	"limit set": "k --keys 1", "limit remove": "k",
	"placement pin": "--prefix k --nodes 1", "placement unpin": "--prefix k",
	"user add": "u:password", "user passwd": "u --new-user-password x", "user delete": "u", "user show": "u",
	"user grant-role": "u r", "user revoke-role": "u r", "role add": "r", "role delete": "r", "role show": "r",
	"role grant-permission": "r read k", "role revoke-permission": "r k",
	"role grant-privilege": "r monitor", "role revoke-privilege": "r monitor",
	"backup run": "--to backup", "restore": "--cancel --replace", "import etcd": "--snapshot etcd.db",
	"standby run": "--from SOURCE", "standby verify": "--from SOURCE", "standby promote": "--from SOURCE",
	"bench": "put", "bench ycsb": "a", "context save": "other", "context delete": "other",
	"debug key": "k", "debug check": "2", "debug restore": "--store COPY",
	"debug recover":     "--store store --lost 2",
	"debug accept-loss": "--store store", "start": "--insecure --store missing",
	"backup list": "--from backup", "backup verify": "--from backup", "cert create-node": "h",
	"cert create-client": "c", "cert revoke": "--name c",
}

// runnableCommands returns the paths of all commands that do more than name their subcommands.
func runnableCommands(t *testing.T) (paths []string) {
	cc := cli.New(clitest.Build, nil, io.Discard, io.Discard, func(string) (string, bool) { return "", false })
	all := All(cc, nil)
	cc.Run(t.Context(), all, []string{"completion", "--help"}) // adds the root, and cobra's own commands
	for queue := slices.Clone(all[0].Root().Commands()); len(queue) > 0; queue = queue[1:] {
		cmd := queue[0]
		queue = append(queue, cmd.Commands()...)
		path := strings.TrimPrefix(cmd.CommandPath(), "kiloraft ")
		if cmd.Runnable() && !(cmd.HasSubCommands() && onlyGroups(t, path)) {
			paths = append(paths, path)
		}
	}
	return paths
}

// onlyGroups asks the command itself, with a context that cannot be loaded and an argument that names no subcommand.
func onlyGroups(t *testing.T, path string) bool {
	r := clitest.Command{}.Run(t, append(strings.Fields(path), "?", "--context", "?")...)
	return strings.Contains(r.Stderr, "there is no command")
}

// checkingCommands replaces the client with a call that checks the cluster as a client does, which a fake can answer.
func checkingCommands(cc *cli.Context) []*cobra.Command {
	cc.OpenClient = func(ctx context.Context, target connection.Target) (*client.Client, error) {
		c, err := connection.Dial(target)
		if err != nil {
			return nil, err
		}
		defer c.Close()
		_, err = connection.CallCluster(ctx, c, kiloraftpb.ClusterClient.Info, &kiloraftpb.InfoRequest{})
		return nil, errors.Join(err, errors.New("a client was opened"))
	}
	return All(cc, func(context.Context, server.Config) error { return errors.New("a server was started") })
}

// createStore returns the directory of a copy that the store has set aside.
func createStore(t *testing.T, dir string, cluster shard.ClusterID) (copied string) {
	e, err := storage.Open(storage.Config{Dir: dir, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	b := e.NewBatch()
	b.PutIdentity(storage.Identity{Cluster: cluster, Node: 1})
	commitErr := e.Commit(b)
	copied, err = e.SetAside()
	if err := errors.Join(commitErr, err, e.Close()); err != nil {
		t.Fatal(err)
	}
	return copied
}

func fakeClusterID(id byte) string { return shard.ClusterID{1, 15: 1 + id}.String() }

// No server has the ID that the context has saved. So each command stops at its first call, and its error names the
// cluster that it has reached.
func TestEveryCommandHonoursAContextOrSaysThatItCannot(t *testing.T) {
	const savedID, stagingID, productionID, storeID = 1, 2, 3, 4
	serve := func(id byte) string {
		return clitest.Serve(t, &clitest.Cluster{ID: id,
			OnInit: func(*kiloraftpb.InitRequest) (*kiloraftpb.InitResponse, error) {
				return nil, errors.New("this is cluster " + fakeClusterID(id))
			}})
	}
	staging, production, source := serve(stagingID), serve(productionID), serve(5)
	dir := t.TempDir()
	t.Chdir(dir)
	env := map[string]string{"XDG_CONFIG_HOME": dir, "KILORAFT_ENDPOINTS": production, "EDITOR": "true"}
	contexts, err := savedcontext.Find(func(name string) string { return env[name] })
	saved := savedcontext.Context{Name: "staging", Cluster: fakeClusterID(savedID), Endpoints: []string{staging}}
	if err := errors.Join(err, contexts.Save(saved), os.WriteFile("script", []byte("then\nput k v\n"), 0o600),
		os.WriteFile("cluster.yaml", []byte("{}"), 0o600),
		os.WriteFile("keys.json", []byte(`{"key":"k","value":"v"}`), 0o600)); err != nil {
		t.Fatal(err)
	}
	copied := createStore(t, "store", shard.ClusterID{1, 15: 1 + storeID})
	placeholders := strings.NewReplacer("SOURCE", source, "COPY", copied)

	paths := runnableCommands(t)
	listed := slices.Concat(withoutCluster, ignoringContext, acceptingAnyCluster, slices.Collect(maps.Keys(arguments)))
	for _, path := range listed {
		if !slices.Contains(paths, path) {
			t.Errorf("%q is not a runnable command", path)
		}
	}
	for _, path := range paths {
		t.Run(path, func(t *testing.T) {
			run := func(variable string, flags ...string) string {
				c := clitest.Command{Env: maps.Clone(env), Commands: checkingCommands, Terminal: path == "kv edit"}
				c.Env["KILORAFT_CONTEXT"] = variable
				ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
				defer cancel()
				line := strings.Fields(path + " " + placeholders.Replace(arguments[path]))
				r := c.RunContext(t, ctx, append(line, flags...)...)
				return strings.Join(strings.Fields(r.Stdout+r.Stderr), " ")
			}
			expect := func(output, want string) {
				t.Helper()
				if !strings.Contains(output, want) {
					t.Errorf("the output lacks %q: %.500s", want, output)
				}
			}
			byFlag := run("", "--context", "staging")
			switch {
			case slices.Contains(withoutCluster, path):
				if with := run("missing", "--endpoints", "?"); strings.Contains(with, "--endpoints: ") ||
					strings.Contains(with, "--context: ") {
					t.Errorf("the command connects: %.500s", with)
				}
			case slices.Contains(ignoringContext, path):
				expect(byFlag, "-context")
			case slices.Contains(acceptingAnyCluster, path):
				expect(byFlag, fakeClusterID(stagingID))
			case path == "debug recover", path == "debug accept-loss":
				expect(byFlag, "the store belongs to cluster "+fakeClusterID(storeID))
				expect(run("staging"), "the store belongs to cluster "+fakeClusterID(storeID))
			default:
				expect(byFlag, "has reached cluster "+fakeClusterID(stagingID))
				// KILORAFT_ENDPOINTS overrides KILORAFT_CONTEXT, but the cluster ID is still checked.
				expect(run("staging"), "has reached cluster "+fakeClusterID(productionID))
			}
		})
	}
}

// A shell that has selected a context can still start nodes, and a group still lists its subcommands.
func TestTheVariableDoesNotStopCommandsWithoutAContext(t *testing.T) {
	c := clitest.Command{Env: map[string]string{"HOME": t.TempDir(), "KILORAFT_CONTEXT": "missing"}}
	c.Run(t, "start", "--insecure", "--store", t.TempDir()).Fails(t, cli.ExitFailed, "a server was started")
	c.Run(t, "demo", "--nodes", "0").Fails(t, cli.ExitUsage, "--nodes")
	c.Run(t, "kv").Fails(t, cli.ExitUsage, "a subcommand is missing")
	c.Run(t).Succeeds(t, "Usage:")
}

func TestEveryCommandRefusesAnOldNodeAtOnce(t *testing.T) {
	old := clitest.Serve(t, &clitest.Cluster{Newest: clusterversion.OldestClient - 1})
	dir := t.TempDir()
	t.Chdir(dir)
	if err := errors.Join(os.WriteFile("script", []byte("then\nput k v\n"), 0o600),
		os.WriteFile("cluster.yaml", []byte("{}"), 0o600),
		os.WriteFile("keys.json", []byte(`{"key":"k","value":"v"}`), 0o600)); err != nil {
		t.Fatal(err)
	}
	placeholders := strings.NewReplacer("SOURCE", old, "COPY", createStore(t, "store", shard.ClusterID{1, 15: 1}))
	offline := slices.Concat(withoutCluster, ignoringContext, []string{"debug recover", "debug accept-loss"})
	commands := func(cc *cli.Context) []*cobra.Command {
		cc.OpenClient = connection.OpenClient
		return All(cc, nil)
	}
	for _, path := range runnableCommands(t) {
		if slices.Contains(offline, path) || path == "bench kubernetes" { // which uses only etcd's API
			continue
		}
		t.Run(path, func(t *testing.T) {
			env := map[string]string{"XDG_CONFIG_HOME": dir, "KILORAFT_ENDPOINTS": old, "KILORAFT_TIMEOUT": "1h",
				"EDITOR": "true"}
			line := strings.Fields(path + " " + placeholders.Replace(arguments[path]))
			if path == "import etcd" {
				line = append(line, "--into", old)
			}
			ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
			defer cancel()
			r := clitest.Command{Env: env, Commands: commands, Terminal: path == "kv edit"}.RunContext(t, ctx, line...)
			output := strings.Join(strings.Fields(r.Stdout+r.Stderr), " ")
			if ctx.Err() != nil || r.Code == cli.ExitDone || !strings.Contains(output, "upgrade the nodes") {
				t.Errorf("exit code %d, %v: %.500s", r.Code, ctx.Err(), output)
			}
		})
	}
}
