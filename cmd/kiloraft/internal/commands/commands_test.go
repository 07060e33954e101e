package commands

import (
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/rivo/uniseg"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/clitest"
)

func TestWrongUsage(t *testing.T) {
	for _, c := range []struct{ line, message string }{
		{"nope", `there is no command "nope"`},
		{"shad", "did you mean shard?"},
		{"get hello", "did you mean kv get"},
		{"delete x", "did you mean kv del or node decommission or user delete or role delete or context delete?"},
		{"backup restore", "did you mean kiloraft restore?"},
		{"backup start", "did you mean run?"},
		{"run", "did you mean start or backup run or standby run?"},
		{"kv list", "did you mean scan?"},
		{"kv delete a", "did you mean del?"},
		{"node describe 1", "did you mean show?"},
		{"kv", "a subcommand is missing: put, get, del, edit, cas, add, append, scan, ls, history, del-range, export or import"},
		{"import etcd", "the source is missing"},
		{"import etcd --snapshot f --endpoints a:1", "--into names Kiloraft"},
		{"import etcd --snapshot f --min-revision 9000000000000000000", "--min-revision is 9000000000000000000, the limit is"},
		{"import etcd --snapshot f --replace", "name it with --into"},
		{"import etcd --snapshot f --into a:1", "--into: a:1 is not a loopback address"},
		{"import etcd --endpoints a:1 --etcd-user u", "ETCDCTL_PASSWORD"},
		{"import etcd --endpoints a:1 --etcd-cert f", "must be used together"},
		{"kv frob", `there is no command "frob"`},
		{"kv put a b --frob", "unknown flag: --frob"},
		{"kv put a", "VALUE is missing"},
		{"kv put", "KEY is missing"},
		{"kv put a b c", `"c" is one argument too many`},
		{"kv put a b --value-file x", "not both"},
		{`kv get bad\q`, `a backslash is written \\, a byte \xNN`},
		{"kv get", "KEY is missing"},
		{"kv scan --limit -1", "--limit"},
		{"kv scan --limit x", `"x" for "--limit" flag: must be a whole number`},
		{"kv get a --revision 0", `"--revision" flag: must be a number from 1`},
		{"kv get a --revision -3", `"--revision" flag: must be a number from 1`},
		{"kv get a --revision=-3", `"--revision" flag: must be a number from 1`},
		{"kv get a --revision latest", `"--revision" flag: must be a number from 1`},
		{"kv get a --revision 1.5", `"--revision" flag`},
		{"kv get a --revision=", `"--revision" flag`},
		{"kv get a --revision 18446744073709551615", `"--revision" flag: must be a number from 1`},
		{"kv get a --revision 99999999999999999999", `"--revision" flag`},
		{"kv scan --revision 0", `"--revision" flag: must be a number from 1`},
		{"kv scan --revision x", `"--revision" flag`},
		{"kv cas", "KEY and NEW is missing"},
		{"kv cas a", "NEW is missing"},
		{"kv cas a b", "a condition is missing: --if-value, --if-revision or --if-absent"},
		{"kv cas a b --if-absent=false", "a condition is missing"},
		{"kv cas a b --if-absent --if-value c", "pass only one condition"},
		{"kv cas a b --if-revision 3 --if-value=", "pass only one condition"},
		{"kv cas a b --if-revision 0", `"--if-revision" flag: must be a number from 1`},
		{"kv cas a b c --if-absent", `"c" is one argument too many`},
		{"kv del-range", "START is missing; there are also --prefix and --all"},
		{"kv del-range a", "END is missing; to delete all keys from START on, pass --to-end"},
		{"kv del-range --prefix=", "--prefix is empty; is a variable not set? To delete all keys, pass --all"},
		{"kv del-range --to-end", "START is missing"},
		{"kv del-range --all a", "only one of them"},
		{"kv del-range --all --prefix a", "only one of them"},
		{"kv del-range --all --to-end", "only one of them"},
		{"kv del-range --prefix a b", "only one of them"},
		{"kv del-range --prefix a --to-end", "only one of them"},
		{"kv del-range a b --to-end", "only one of them"},
		{`kv del-range --prefix bad\q`, "a backslash is written"},
		{"kv scan a --prefix b", "not both"},
		{"kv scan b a", "END is before START"},
		{"kv del-range a b c", "one argument too many"},
		{`kv del-range a bad\q`, "a backslash is written"},
		{"kv del-range b a", "END is before START"},
		{"txn", "the batch has no operations"},
		{"txn a b", "one argument too many"},
		{"watch b a", "END is before START"},
		{"watch a a", "the range is empty"},
		{"watch a --key a", "not both"},
		{"watch --prefix a --key a", "not both"},
		{"watch a --prefix a", "not both"},
		{"watch --key=", "it is empty"},
		{"watch --from 0", "must be a number"},
		{"watch --once", "pass --from"},
		{"settings", "a subcommand is missing: list, get, set or reset"},
		{"settings list x", "one argument too many"},
		{"settings set kv.retention", "VALUE is missing"},
		{"debug", "a subcommand is missing: key"},
		{"debug key", "KEY is missing"},
		{"status -o yaml", "must be table or json"},
		{"status --timeout 0s", "--timeout"},
		{"status --timeout soon", "--timeout"},
		{"status extra", "one argument too many"},
		{"status --endpoints 10.1.2.3:7400", "not a loopback address"},
		{"status --endpoints localhost", "is not host:port"},
		{"status --endpoints :7400", "has no host"},
		{"status --endpoints 10.1.2.3:7400", "needs TLS: pass --certs-dir"},
		{"status --client alice", "--client requires --certs-dir"},
		{"kv get a --client alice", "--client requires --certs-dir"},
		{"cert", "a subcommand is missing: create-ca, create-node, create-client, status or revoke"},
		{"cert revoke", "pass exactly one of a certificate's FILE, --name and --serial"},
		{"cert revoke bob.crt --name bob", "pass exactly one of"},
		{"cert revoke --serial 12xy", "is not a serial number in hexadecimal digits"},
		{"cert create-ca", "--certs-dir is missing"},
		{"cert create-ca x --certs-dir c", "one argument too many"},
		{"cert create-ca --certs-dir c --valid-for soon", "must be a duration, like 90d"},
		{"cert create-ca --certs-dir c --valid-for 0d", "must be a duration, like 90d"},
		{"cert create-ca --certs-dir c --valid-for 1s", "--valid-for is 1s and must be between"},
		{"cert create-node --certs-dir c", "HOST is missing"},
		{"cert create-node n1:7400 --certs-dir c", "name the host without a port"},
		{"cert create-client --certs-dir c", "NAME is missing"},
		{"cert create-client ../x --certs-dir c", "NAME cannot be"},
		{"cert create-client a b --certs-dir c", "one argument too many"},
		{"shard show", "ID or --key is missing"},
		{"shard show 1 --key a", "not both"},
		{"shard show one", "is not a shard ID"},
		{"shard show 0", "is not a shard ID"},
		{"shard show --key=", "at least 1 byte"},
		{"shard transfer-leader 2", "--to is missing"},
		{"shard move 2 --to 3", "--from is missing"},
		{"shard move 2 --from 3", "--to is missing"},
		{"shard move 2 --from 3 --to 3", "both node 3"},
		{"shard move --from 1 --to 3", "ID or --key is missing"},
		{"shard move 2 --key a --from 1 --to 3", "not both"},
		{"shard add-replica 2", "--to is missing"},
		{"shard scatter x", "shard ID"},
		{"shard scatter 2 --key a", "not both"},
		{"start --insecure --store x --locality zone", "--locality"},
		{"start --insecure --store x --locality zone=a,zone=b", "names zone twice"},
		{"shard add-replica 2 --to one", "--to"},
		{"shard remove-replica 2", "--from is missing"},
		{"shard remove-replica 2 --from 1 --to 2", "unknown flag: --to"},
		{"node", "a subcommand is missing: list, show, drain or decommission"},
		{"node drain", "ID is missing"},
		{"node drain three", "is not a node ID"},
		{"node drain 0", "is not a node ID"},
		{"node decommission -- -1", "is not a node ID"},
		{"node decommission 1 2", "one argument too many"},
		{"ops", "a subcommand is missing: list, show or cancel"},
		{"ops show", "ID is missing"},
		{"ops show x", "is not an operation ID"},
		{"ops cancel 0", "is not an operation ID"},
		{"placement", "a subcommand is missing: pin, unpin, pins, pause, resume or explain"},
		{"placement pause 1", "one argument too many"},
		{"placement explain --shard 1 --node 2", "not both"},
		{"placement explain --shard 1 --key a", "only one of them"},
		{"placement explain --node 1 --key a", "only one of them"},
		{"placement explain --key=", "at least 1 byte"},
		{"shard move 2 --from 3 --to 4 --dry-run=perhaps", "--dry-run"},
		{"shard list --dry-run", "unknown flag: --dry-run"},
		{"ops cancel 1 --dry-run", "unknown flag: --dry-run"},
		{"top 1", "one argument too many"},
		{"top --sort heat", "must be load, reads, writes, bytes or id"},
		{"top --interval 0s", "--interval is 0s, but must be between"},
		{"top --interval soon", "--interval"},
		{"doctor 1", "one argument too many"},
		{"bench", "WORKLOAD is missing"},
		{"bench ycsb-z", `unknown workload "ycsb-z"; choose one of put, get, mixed, reads, scan`},
		{"bench put --clients 0", "--clients"},
		{"bench put --distribution normal", "uniform, zipfian or sequential"},
		{"bench put --keys -4", "--keys"},
		{"bench kubernetes --nodes 0", "--nodes: must be between 1 and 5,000,000, got 0"},
		{"bench kubernetes --prefix /registry", "ends with a slash"},
		{"bench kubernetes --pod-size 2MiB", "--pod-size"},
		{"bench kubernetes --compact yes", "auto, always or never"},
		{"bench kubernetes --kubernetes-version 1.20", "1.33, 1.34 or 1.37"},
		{"bench kubernetes --kubernetes-version 1.33 --restart-after 1s", "--restart-after conflicts with"},
		{"bench kubernetes --etcd-cert a", "must be set together"},
		{"bench kubernetes --etcd-cacert a --certs-dir b", "--certs-dir conflicts with"},
		{"bench kubernetes more", "more"},
		{"start --insecure", "--store is missing"},
		{"start --store d", "pass --certs-dir with the node's certificate directory"},
		{"start --store d --certs-dir c --insecure", "pass --certs-dir or --insecure, not both"},
		{"start --store d --certs-dir c --listen 7400", "is not host:port"},
		{"start --store d --insecure --listen 0.0.0.0:7400", "is not a loopback address"},
		{"start --store d --insecure --listen 7400", "is not host:port"},
		{"start --store d --insecure --http 192.168.0.1:80", "--http: 192.168.0.1:80 is not a loopback address"},
		{"start --store d --insecure --advertise example.org:1", "--advertise"},
		{"start --store d --insecure --join 10.0.0.1:7400", "--join"},
		{"init --shards 0", "--shards"},
		{"init --shards 65537", "--shards"},
		{"init --endpoints 127.0.0.1:7400,127.0.0.1:7402", "pass one node"},
		{"start --store d --insecure --memory lots", "is not a number of bytes"},
		{"start --store d --insecure --memory 1MiB", "--memory"},
		{"start --store d --insecure --locality zone", "--locality"},
		{"demo --nodes 0", "--nodes"},
		{"demo --shards 0", "--shards"},
		{"demo --exec=", "--exec: must not be empty"},
	} {
		t.Run(c.line, func(t *testing.T) {
			r := clitest.Command{}.Run(t, strings.Fields(c.line)...)
			r.Fails(t, cli.ExitUsage, c.message)
			if !strings.HasPrefix(r.Stderr, "kiloraft: ") || strings.Count(r.Stderr, "\n") != 1 {
				t.Errorf("stderr is not one line by kiloraft: %q", r.Stderr)
			}
		})
	}
}

// Every command has help: what it does, two examples, the usage, and the flags.
func TestHelp(t *testing.T) {
	for _, line := range []string{"", "kv", "kv put", "kv get", "kv del", "kv cas", "kv add", "kv append", "kv scan", "kv history", "kv del-range", "txn", "usage", "status", "node", "node list", "shard", "shard list", "shard show",
		"shard transfer-leader", "shard move", "shard add-replica", "shard remove-replica", "node drain", "node decommission", "ops", "ops list", "ops show", "ops cancel",
		"placement", "placement pause", "placement resume", "placement explain", "top", "doctor", "settings", "settings list", "settings set", "debug", "debug key", "bench", "cert", "cert create-ca", "cert create-node", "cert create-client", "import etcd", "start",
		"backup", "backup run", "backup list", "backup verify", "backup stop", "restore", "demo", "version",
		"cert status", "cert revoke",
		"kv edit", "context", "context save", "context list", "context delete",
		"settings reset", "config", "config export", "config apply",
		"debug bundle", "limit", "limit set", "limit list", "limit remove",
		"user", "user add", "user delete", "user list", "user show", "user passwd", "user grant-role", "user revoke-role",
		"role", "role add", "role delete", "role list", "role show", "role grant-permission", "role revoke-permission", "role grant-privilege", "role revoke-privilege", "auth", "auth enable", "auth disable", "auth status"} {
		t.Run(line, func(t *testing.T) {
			r := clitest.Command{}.Run(t, append(strings.Fields(line), "--help")...)
			if r.Code != cli.ExitDone || r.Stderr != "" {
				t.Fatalf("exit %d, stderr %q", r.Code, r.Stderr)
			}
			sentence, rest, _ := strings.Cut(r.Stdout, "\n")
			if len(sentence) < 10 || strings.HasPrefix(sentence, " ") {
				t.Errorf("help begins with %q", sentence)
			}
			_, rest, ok := strings.Cut(rest, "\nExamples:\n")
			examples, rest, ok2 := strings.Cut(rest, "\n\nUsage:\n")
			if !ok || !ok2 || strings.Count(examples, "kiloraft ") < 1 {
				t.Errorf("no examples before the usage in\n%s", r.Stdout)
			}
			if line != "node" && line != "debug" && strings.Count(strings.ReplaceAll(examples, "\\\n", ""), "\n") != 1 {
				t.Errorf("not two examples: %q", examples)
			}
			if !strings.Contains(rest, "Flags of all commands:") {
				t.Errorf("no flags in\n%s", r.Stdout)
			}
		})
	}
	clitest.Command{}.Run(t, "start", "--help").Succeeds(t, "\nStore:\n", "\nAddresses:\n", "\nCluster:\n", "\nSecurity and logs:\n")
}

// A variable that was left behind in a shell changes where a command connects to, and how it
// prints. It never changes what the command reads, writes or deletes, but it may make a dry run.
func TestOnlyGlobalFlagsHaveEnvironmentVariables(t *testing.T) {
	global := []string{"certs-dir", "client", "context", "endpoints", "output", "password", "password-file", "timeout", "user"}
	supervised := []string{"to", "keep", "rate", "log-level", "log-format"} // of `backup run`, which a supervisor runs like `start`
	cc := cli.New(clitest.Build, nil, io.Discard, io.Discard, func(string) (string, bool) { return "", false })
	all := All(cc, nil)
	cc.Run(t.Context(), all, []string{"--help"}) // gives them their root
	var check func(*cobra.Command)
	check = func(cmd *cobra.Command) {
		for _, c := range cmd.Commands() {
			check(c)
		}
		if err := cmd.ParseFlags(nil); err != nil {
			t.Fatal(err)
		}
		cmd.Flags().VisitAll(func(f *pflag.Flag) {
			f.Changed, cmd.Flag("context").Changed = false, false // the context "1" does not exist
			cc.LookupEnv = func(name string) (string, bool) { return "1", name == cli.EnvName(f.Name) }
			err := cmd.Root().PersistentPreRunE(cmd, nil) // not every flag takes the value
			want := cmd.Name() == "start" || f.Name == "dry-run" || slices.Contains(global, f.Name) && cmd.LocalFlags().Lookup(f.Name) == nil
			if line := cmd.CommandPath(); strings.HasPrefix(f.Name, "s3-") || line == "kiloraft backup run" && slices.Contains(supervised, f.Name) {
				want = true
			}
			if cmd.Parent().Name() == "standby" && (strings.HasPrefix(f.Name, "from") || slices.Contains(supervised, f.Name)) {
				want = true
			}
			if f.Name == cli.StoreKeyFlag { // a debug command only opens the store of --store with it
				want = true
			}
			if got := f.Changed || err != nil; got != want {
				t.Errorf("%s obeys %s: %v", cmd.CommandPath(), cli.EnvName(f.Name), got)
			}
		})
	}
	for _, cmd := range all {
		check(cmd)
	}
	c := clitest.Command{Store: clitest.NewStore(), Env: map[string]string{"KILORAFT_REVISION": "4", "KILORAFT_PREFIX": "b", "KILORAFT_ALL": "true"}}
	c.Run(t, "kv", "put", "a", "first")
	c.Run(t, "kv", "put", "a", "second")
	c.Run(t, "kv", "get", "a").Prints(t, "second")
}

// An error about a value names the variable that it came from.
func TestErrorsNameVariables(t *testing.T) {
	for _, test := range []struct{ variable, value, line, message string }{
		{"KILORAFT_ENDPOINTS", "localhost", "status", `--endpoints: "localhost" is not host:port (--endpoints comes from KILORAFT_ENDPOINTS)`},
		{"KILORAFT_CERTS_DIR", "none", "status", "(--certs-dir comes from KILORAFT_CERTS_DIR)"},
		{"KILORAFT_CERTS_DIR", "none", "start --insecure --store d", "not both (--certs-dir comes from KILORAFT_CERTS_DIR)"},
		{"KILORAFT_TIMEOUT", "soon", "status", "(--timeout comes from KILORAFT_TIMEOUT)"},
		{"KILORAFT_OUTPUT", "yaml", "status", "must be table or json (--output comes from KILORAFT_OUTPUT)"},
		{"KILORAFT_TIMEOUT", "-1s", "status", "(--timeout comes from KILORAFT_TIMEOUT)"},
		{"KILORAFT_MEMORY", "1", "start --insecure --store d", "(--memory comes from KILORAFT_MEMORY)"},
	} {
		c := clitest.Command{Env: map[string]string{test.variable: test.value}}
		if r := c.Run(t, strings.Fields(test.line)...); r.Code == cli.ExitDone || !strings.Contains(r.Stderr, test.message) || strings.Count(r.Stderr, test.variable) != 1 {
			t.Errorf("%s=%s %s: %+v, want %q", test.variable, test.value, test.line, r, test.message)
		}
	}
	c := clitest.Command{Env: map[string]string{"KILORAFT_ENDPOINTS": "localhost"}}
	if r := c.Run(t, "status", "--endpoints", "here"); strings.Contains(r.Stderr, "KILORAFT") {
		t.Errorf("the command line takes precedence: %+v", r)
	}
}

// An address that asks for TLS never gets plaintext.
func TestHTTPSNeedsCertificates(t *testing.T) {
	for _, line := range []string{"status --endpoints", "import etcd --snapshot f --into", "debug recover --store d --lost 1 --join",
		"start --insecure --store d --listen", "start --insecure --store d --advertise", "start --insecure --store d --join"} {
		r := clitest.Command{}.Run(t, append(strings.Fields(line), "https://127.0.0.1:1")...)
		r.Fails(t, cli.ExitUsage, "https://127.0.0.1:1 needs TLS: pass --certs-dir")
	}
}

func TestHelpIsNotWide(t *testing.T) {
	const width = 100
	var check func(c *cobra.Command)
	check = func(c *cobra.Command) {
		r := clitest.Command{}.Run(t, append(strings.Fields(c.CommandPath())[1:], "--help")...)
		for line := range strings.Lines(r.Stdout) {
			if uniseg.StringWidth(strings.TrimRight(line, "\n")) > width {
				t.Errorf("%s --help is wider than %d columns: %s", c.CommandPath(), width, line)
			}
		}
		for _, sub := range c.Commands() {
			check(sub)
		}
	}
	root := &cobra.Command{Use: "kiloraft"}
	root.AddCommand(All(new(cli.Context), nil)...)
	check(root)
}
