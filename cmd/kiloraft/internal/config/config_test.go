package config

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/clitest"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cluster"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/users"
	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/test/kit/clustertest"
)

func TestMain(m *testing.M) {
	clitest.Main(m, func(cc *cli.Context) []*cobra.Command {
		return slices.Concat(Commands(cc), cluster.Commands(cc), users.Commands(cc))
	})
}

// operator runs command lines against real nodes, in a directory of its own.
type operator struct {
	clitest.Command
	t *testing.T
}

func newOperator(t *testing.T, cfg clustertest.Config) *operator {
	c := clustertest.Start(t, cfg)
	t.Chdir(t.TempDir())
	env := map[string]string{"KILORAFT_ENDPOINTS": strings.Join(c.Endpoints, ","), "KILORAFT_TIMEOUT": "1m"}
	return &operator{clitest.Command{Env: env}, t}
}

func (o *operator) run(line string) clitest.Result {
	o.t.Helper()
	return o.Run(o.t, strings.Fields(line)...)
}

func (o *operator) write(path, content string) {
	o.t.Helper()
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		o.t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		o.t.Fatal(err)
	}
}

const (
	matches = "nothing to do: the cluster matches the file\n"
	tenants = `
settings: {kv.retention: 1h}
roles:
  orders: {privileges: [monitor], permissions: [{access: readwrite, prefix: orders/}, {access: read, key: '\x00\xff'}]}
users:
  root: {roles: [root], password_env: ROOT}
  ops: {roles: [root], password_file: ops.txt}
  app: {roles: [orders], no_password: true}
limits: [{prefix: orders/, keys: 100}, {user: app, rate: 50}]
pins: [{prefix: orders/, nodes: [1, 2, 3]}]
boundaries: ['\x80', orders0]
`
)

func TestApplyExportAndPrune(t *testing.T) {
	o := newOperator(t, clustertest.Config{Nodes: 3})
	fresh := o.run("config export").Stdout
	o.write("git/cluster.yaml", tenants)
	o.write("git/ops.txt", "ops-secret\r\n")
	o.run("config apply git/cluster.yaml").Fails(t, cli.ExitUsage, "git/cluster.yaml: line 6", `"ROOT" is not set`)
	o.Env["ROOT"] = "root-secret"
	o.write("git/nine.yaml", strings.Replace(tenants, "2, 3]", "2, 9]", 1))
	o.run("config apply git/nine.yaml").Fails(t, cli.ExitFailed, "nothing was changed", "line 10", "cannot be pinned")
	o.run("config apply git/cluster.yaml --dry-run").Succeeds(t, `+ user "ops"`, "dry run: would make 17 changes")
	o.run("config export").Prints(t, fresh)

	o.run("config apply git/cluster.yaml").Succeeds(t, "made 17 changes")
	o.run("auth enable").Succeeds(t)
	o.Env["KILORAFT_USER"] = "ops:ops-secret"
	delete(o.Env, "ROOT")
	o.run("config apply git/cluster.yaml --prune --exit-code").Prints(t, matches)
	o.run("user list --user root:root-secret").Succeeds(t, "app")
	exported := o.run("config export").Stdout
	if strings.Contains(exported, "secret") || strings.Contains(exported, "$2") {
		t.Errorf("the export has a password:\n%s", exported)
	}
	for _, o.Stdin = range []string{exported, o.run("config export -o json").Stdout} {
		o.run("config apply - --prune -o json").IsJSON(t, cli.ExitDone, `{"changes":[],"dry_run":false}`)
	}

	o.run("role grant-privilege orders backup").Succeeds(t)
	o.run("config apply git/cluster.yaml").Prints(t, "- role \"orders\": privilege backup\nmade 1 change\n")
	o.run("role add extra").Succeeds(t)
	o.run("config apply git/cluster.yaml --exit-code").Prints(t, matches)
	o.run("config apply git/cluster.yaml --prune --exit-code -o json").IsJSON(t, cli.ExitFailed,
		`{"changes":[{"action":"remove","kind":"role","name":"extra","field":"","before":"","after":""}],"dry_run":true}`)
	o.Stdin = "prune\n"
	o.run("config apply git/cluster.yaml --prune").Fails(t, cli.ExitFailed, `- role "extra"`, "pass --yes")
	o.Terminal, o.Stdin = true, "no\n"
	o.run("config apply git/cluster.yaml --prune").Fails(t, cli.ExitFailed, "not confirmed")
	o.Stdin = "prune\n"
	o.run("config apply git/cluster.yaml --prune").Succeeds(t, "made 1 change")
	o.Terminal = false

	o.write("empty.yaml", "")
	o.run("config apply empty.yaml --prune --yes").Fails(t, cli.ExitUsage, "it is empty")
	o.write("one.yaml", "boundaries: [orders0]")
	o.run("config apply one.yaml --prune --yes").Fails(t, cli.ExitUsage, `lock out user "ops"`)
	o.run("config export").Prints(t, exported)
	o.Env["KILORAFT_USER"] = "root:root-secret"
	o.run("config apply one.yaml --prune --yes").Succeeds(t)
	o.run("config export").Prints(t,
		"settings: {}\nroles: {}\nusers:\n  root:\n    roles: [root]\nlimits: []\npins: []\nboundaries:\n  - orders0\n")
}

func TestSettingsReset(t *testing.T) {
	o := newOperator(t, clustertest.Config{})
	o.run("settings set etcd.compaction 8h").Succeeds(t)
	for range 2 {
		o.run("settings reset etcd.compaction").Succeeds(t, "etcd.compaction is now retention, its default")
		o.run("settings get etcd.compaction -o json").HasJSON(t, `{"value": "retention", "set": false}`)
	}
	o.run("settings reset kv.nothing").Fails(t, cli.ExitUsage, "does not exist")
}

func TestNothingChangesIfTheClusterRefusesAPart(t *testing.T) {
	for refusal, cfg := range map[string]clustertest.Config{
		"standby": {Standby: true}, "upgrade finalize": {Version: clusterversion.V15},
	} {
		t.Run(refusal, func(t *testing.T) {
			o := newOperator(t, cfg)
			o.Stdin = "settings: {kv.retention: 1h}\nroles: {r: {privileges: [monitor]}}"
			o.run("config apply -").Fails(t, cli.ExitFailed, "nothing was changed", refusal)
			o.run("settings get kv.retention").Prints(t, "10m\n")
		})
	}
}
