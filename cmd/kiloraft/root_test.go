package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/internal/porttest"
	"github.com/kiloraft/kiloraft/server"
	"github.com/kiloraft/kiloraft/shard"
)

func TestWrongUsage(t *testing.T) {
	for _, c := range []struct{ line, message string }{
		{"nope", `there is no command "nope"`},
		{"shad", "did you mean shard?"},
		{"get hello", "did you mean kv get"},
		{"delete x", "did you mean kv del or node decommission?"},
		{"kv list", "did you mean scan?"},
		{"kv delete a", "did you mean del?"},
		{"node describe 1", "did you mean show?"},
		{"kv", "a subcommand is missing: put, get, del, cas, scan or del-range"},
		{"import etcd", "the source is missing"},
		{"import etcd --snapshot f --endpoints a:1", "--into names Kiloraft"},
		{"import etcd --snapshot f --min-revision 9000000000000000000", "--min-revision is 9000000000000000000, the limit is"},
		{"import etcd --snapshot f --replace", "name it with --into"},
		{"import etcd --snapshot f --into a:1", "--into: a:1 is not a loopback address"},
		{"import etcd --endpoints a:1 --etcd-user u", "ETCDCTL_PASSWORD"},
		{"import etcd --endpoints a:1 --etcd-cert f", "need each other"},
		{"kv frob", `there is no command "frob"`},
		{"kv put a b --frob", "unknown flag: --frob"},
		{"kv put a", "VALUE is missing"},
		{"kv put", "KEY is missing"},
		{"kv put a b c", `"c" is one argument too many`},
		{"kv put a b --value-file x", "not both"},
		{`kv get bad\q`, `a backslash is written \\, a byte \xNN`},
		{"kv get", "KEY is missing"},
		{"kv scan --limit -1", "--limit"},
		{"kv scan --limit x", `"x" for "--limit" flag: invalid syntax`},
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
		{"kv cas a b --if-absent --if-value c", "give one condition"},
		{"kv cas a b --if-revision 3 --if-value=", "give one condition"},
		{"kv cas a b --if-revision 0", `"--if-revision" flag: must be a number from 1`},
		{"kv cas a b c --if-absent", `"c" is one argument too many`},
		{"kv del-range", "START is missing; there are also --prefix and --all"},
		{"kv del-range a", "END is missing; to delete all keys from START on, give --to-end"},
		{"kv del-range --prefix=", "--prefix is empty; is a variable not set? To delete all keys, give --all"},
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
		{"settings", "a subcommand is missing: list, get or set"},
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
		{"status --endpoints 10.1.2.3:7400", "needs TLS: give --certs-dir"},
		{"status --client alice", "--client: it names a certificate in --certs-dir"},
		{"kv get a --client alice", "--client: it names a certificate in --certs-dir"},
		{"cert", "a subcommand is missing: create-ca, create-node or create-client"},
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
		{"placement", "a subcommand is missing: pause, resume or explain"},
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
		{"top --interval 0s", "--interval: it is 0s and must be between"},
		{"top --interval soon", "--interval"},
		{"doctor 1", "one argument too many"},
		{"bench", "WORKLOAD is missing"},
		{"bench ycsb-z", `there is no workload "ycsb-z"; there are put, get, mixed, reads, scan`},
		{"bench put --clients 0", "--clients"},
		{"bench put --distribution normal", "uniform, zipfian or sequential"},
		{"bench put --keys -4", "--keys"},
		{"start --insecure", "--store is missing"},
		{"start --store d", "give --certs-dir, the folder of the node's certificates"},
		{"start --store d --certs-dir c --insecure", "give --certs-dir or --insecure, not both"},
		{"start --store d --certs-dir c --listen 7400", "is not host:port"},
		{"start --store d --insecure --listen 0.0.0.0:7400", "is not a loopback address"},
		{"start --store d --insecure --listen 7400", "is not host:port"},
		{"start --store d --insecure --http 192.168.0.1:80", "--http: 192.168.0.1:80 is not a loopback address"},
		{"start --store d --insecure --advertise example.org:1", "--advertise"},
		{"start --store d --insecure --join 10.0.0.1:7400", "--join"},
		{"init --shards 0", "--shards"},
		{"init --shards 65537", "--shards"},
		{"init --endpoints 127.0.0.1:7400,127.0.0.1:7402", "name one node"},
		{"start --store d --insecure --memory lots", "is not a number of bytes"},
		{"start --store d --insecure --memory 1MiB", "--memory"},
		{"start --store d --insecure --locality zone", "--locality"},
		{"demo --nodes 0", "--nodes"},
		{"demo --shards 0", "--shards"},
		{"demo --exec=", "--exec: it is empty"},
	} {
		t.Run(c.line, func(t *testing.T) {
			r := command{}.run(t, strings.Fields(c.line)...)
			if r.code != exitUsage || !strings.Contains(r.stderr, c.message) || r.stdout != "" {
				t.Errorf("exit %d, stdout %q, stderr %q; want exit 2 and %q", r.code, r.stdout, r.stderr, c.message)
			}
			if !strings.HasPrefix(r.stderr, "kiloraft: ") || strings.Count(r.stderr, "\n") != 1 {
				t.Errorf("stderr is not one line by kiloraft: %q", r.stderr)
			}
		})
	}
}

// Every command has help: what it does, two examples, the usage, and the flags.
func TestHelp(t *testing.T) {
	for _, line := range []string{"", "kv", "kv put", "kv get", "kv del", "kv cas", "kv scan", "kv del-range", "txn", "status", "node", "node list", "shard", "shard list", "shard show",
		"shard transfer-leader", "shard move", "shard add-replica", "shard remove-replica", "node drain", "node decommission", "ops", "ops list", "ops show", "ops cancel",
		"placement", "placement pause", "placement resume", "placement explain", "top", "doctor", "settings", "settings list", "settings set", "debug", "debug key", "bench", "cert", "cert create-ca", "cert create-node", "cert create-client", "import etcd", "start", "demo", "version"} {
		t.Run(line, func(t *testing.T) {
			r := command{}.run(t, append(strings.Fields(line), "--help")...)
			if r.code != exitDone || r.stderr != "" {
				t.Fatalf("exit %d, stderr %q", r.code, r.stderr)
			}
			sentence, rest, _ := strings.Cut(r.stdout, "\n")
			if len(sentence) < 10 || strings.HasPrefix(sentence, " ") {
				t.Errorf("help begins with %q", sentence)
			}
			_, rest, ok := strings.Cut(rest, "\nExamples:\n")
			examples, rest, ok2 := strings.Cut(rest, "\n\nUsage:\n")
			if !ok || !ok2 || strings.Count(examples, "kiloraft ") < 1 {
				t.Errorf("no examples before the usage in\n%s", r.stdout)
			}
			if line != "node" && line != "debug" && strings.Count(strings.ReplaceAll(examples, "\\\n", ""), "\n") != 1 {
				t.Errorf("not two examples: %q", examples)
			}
			if !strings.Contains(rest, "Flags of all commands:") {
				t.Errorf("no flags in\n%s", r.stdout)
			}
		})
	}
	r := command{}.run(t, "start", "--help")
	for _, heading := range []string{"\nStore:\n", "\nAddresses:\n", "\nCluster:\n", "\nSecurity and logs:\n"} {
		if !strings.Contains(r.stdout, heading) {
			t.Errorf("no heading %q in the help of start", heading)
		}
	}
}

func TestStartIsConfiguredByTheEnvironment(t *testing.T) {
	var got server.Config
	c := command{
		env: map[string]string{"KILORAFT_STORE": "here", "KILORAFT_INSECURE": "true", "KILORAFT_MEMORY": "256MiB",
			"KILORAFT_LISTEN": "127.0.0.1:9000", "KILORAFT_ADVERTISE": "localhost:9000", "KILORAFT_HTTP": "127.0.0.1:9001",
			"KILORAFT_JOIN": "127.0.0.1:7400,[::1]:7402", "KILORAFT_LOG_LEVEL": "error", "KILORAFT_LOCALITY": "zone=a"},
		start: func(_ context.Context, c server.Config) error { got = c; return nil },
	}
	if r := c.run(t, "start", "--listen", "127.0.0.1:9100"); r.code != exitDone {
		t.Fatal(r)
	}
	want := server.Config{Store: "here", Listen: "127.0.0.1:9100", Advertise: "localhost:9000", HTTP: "127.0.0.1:9001", Insecure: true,
		MemoryBytes: 256 << 20, Join: []string{"127.0.0.1:7400", "[::1]:7402"}, Version: versionText(),
		Locality: "zone=a"}
	got.Logger = nil
	if fmt.Sprintf("%+v", got) != fmt.Sprintf("%+v", want) {
		t.Errorf("the server was configured as\n%+v, want\n%+v", got, want)
	}

	c.env["KILORAFT_MEMORY"] = "much"
	if r := c.run(t, "start"); r.code != exitUsage || !strings.Contains(r.stderr, "KILORAFT_MEMORY") {
		t.Errorf("a bad variable: %+v", r)
	}
}

// A variable that was left behind in a shell changes where a command connects to, and how it
// prints. It never changes what the command reads, writes or deletes, but it may make a dry run.
func TestOnlyGlobalFlagsHaveEnvironmentVariables(t *testing.T) {
	global := []string{"certs-dir", "client", "endpoints", "output", "timeout"}
	a := newApp(nil, nil, io.Discard, nil)
	var check func(*cobra.Command)
	check = func(cmd *cobra.Command) {
		for _, c := range cmd.Commands() {
			check(c)
		}
		if err := cmd.ParseFlags(nil); err != nil {
			t.Fatal(err)
		}
		cmd.Flags().VisitAll(func(f *pflag.Flag) {
			a.flagsFromEnv, f.Changed = nil, false
			a.lookupEnv = func(name string) (string, bool) { return "1", name == envName(f.Name) }
			_ = a.setFlagsFromEnv(cmd) // not every flag takes the value
			want := cmd.Name() == "start" || f.Name == "dry-run" || slices.Contains(global, f.Name) && cmd.LocalFlags().Lookup(f.Name) == nil
			if got := slices.Contains(a.flagsFromEnv, f.Name); got != want {
				t.Errorf("%s obeys %s: %v", cmd.CommandPath(), envName(f.Name), got)
			}
		})
	}
	for _, cmd := range a.rootCommand().Commands() {
		check(cmd)
	}
	c := command{client: newFakeClient(), env: map[string]string{"KILORAFT_REVISION": "1", "KILORAFT_PREFIX": "b", "KILORAFT_ALL": "true"}}
	c.run(t, "kv", "put", "a", "first")
	c.run(t, "kv", "put", "a", "second")
	if r := c.run(t, "kv", "get", "a"); r.stdout != "second" {
		t.Errorf("get: %+v", r)
	}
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
		c := command{env: map[string]string{test.variable: test.value}}
		if r := c.run(t, strings.Fields(test.line)...); r.code == exitDone || !strings.Contains(r.stderr, test.message) || strings.Count(r.stderr, test.variable) != 1 {
			t.Errorf("%s=%s %s: %+v, want %q", test.variable, test.value, test.line, r, test.message)
		}
	}
	c := command{env: map[string]string{"KILORAFT_ENDPOINTS": "localhost"}}
	if r := c.run(t, "status", "--endpoints", "here"); strings.Contains(r.stderr, "KILORAFT") {
		t.Errorf("the command line takes precedence: %+v", r)
	}
}

func TestBlanksInListsDoNotMatter(t *testing.T) {
	var got server.Config
	c := command{start: func(_ context.Context, c server.Config) error { got = c; return nil }}
	r := c.run(t, "start", "--insecure", "--store", "d", "--join", "127.0.0.1:1, 127.0.0.1:2 ,127.0.0.1:3", "--locality", "region=eu, zone=a")
	if r.code != exitDone || !slices.Equal(got.Join, []string{"127.0.0.1:1", "127.0.0.1:2", "127.0.0.1:3"}) || got.Locality != "region=eu,zone=a" {
		t.Errorf("%+v: --join is %q, --locality %q", r, got.Join, got.Locality)
	}
	f := &fakeCluster{status: func() (*kiloraftpb.StatusResponse, error) { return healthyStatus(), nil }}
	if r := c.run(t, "status", "--endpoints", porttest.Reserve(t)+", "+serveFake(t, f)+" "); r.code != exitDone {
		t.Errorf("--endpoints: %+v", r)
	}
}

func TestStartEnds(t *testing.T) {
	args := []string{"start", "--store", "d", "--insecure"}
	ctx, cancel := context.WithCancel(context.Background())
	stopped := command{start: func(ctx context.Context, _ server.Config) error { cancel(); <-ctx.Done(); return ctx.Err() }}
	if r := stopped.runContext(t, ctx, args...); r.code != exitDone || r.stderr != "" {
		t.Errorf("interrupted: %+v", r)
	}
	failed := command{start: func(context.Context, server.Config) error { return errors.New("store d belongs to another cluster") }}
	if r := failed.run(t, args...); r.code != exitFailed || r.stderr != "kiloraft: start: store d belongs to another cluster\n" {
		t.Errorf("failed: %+v", r)
	}
	refused := command{start: func(context.Context, server.Config) error {
		return fmt.Errorf("check: %w", &shard.InvalidError{Field: "--listen", Reason: "is odd"})
	}}
	if r := refused.run(t, args...); r.code != exitUsage || !strings.Contains(r.stderr, "--listen is odd") {
		t.Errorf("refused: %+v", r)
	}
}

func TestBytesFlag(t *testing.T) {
	for text, want := range map[string]int64{"0": 0, "123": 123, "1KiB": 1024, "1.5GiB": 3 << 29, "2 MiB": 2 << 20, "10MB": 10_000_000, "7B": 7} {
		var b bytesFlag
		if err := b.Set(text); err != nil || int64(b) != want {
			t.Errorf("%q is %d bytes, %v; want %d", text, b, err, want)
		}
	}
	for _, text := range []string{"", "MiB", "-1", "1XiB", "nan", "1e30", "99999999TiB"} {
		var b bytesFlag
		if err := b.Set(text); err == nil {
			t.Errorf("%q was taken for %d bytes", text, b)
		}
	}
	for n, want := range map[bytesFlag]string{512 << 20: "512MiB", 1 << 30: "1GiB", 1000: "1000"} {
		if got := n.String(); got != want {
			t.Errorf("%d is written %q, want %q", int64(n), got, want)
		}
	}
}

func TestTexts(t *testing.T) {
	for n, want := range map[uint64]string{0: "0 B", 1023: "1023 B", 1024: "1.0 KiB", 61 << 20: "61.0 MiB", 1932735283: "1.8 GiB", 500 << 30: "500 GiB", 1 << 63: "8.0 EiB", 1<<20 - 1: "1.0 MiB"} {
		if got := bytesText(n); got != want {
			t.Errorf("%d bytes are %q, want %q", n, got, want)
		}
	}
	for s, want := range map[float64]string{0.4: "0s", 59: "59s", 130: "2m 10s", 3 * 3600: "3h 0m", 3*86400 + 4*3600 + 59: "3d 4h"} {
		if got := elapsedText(s); got != want {
			t.Errorf("%v seconds are %q, want %q", s, got, want)
		}
	}
	for d, want := range map[time.Duration]string{10 * time.Second: "10s", time.Minute: "1m", 90 * time.Second: "1m30s", time.Hour: "1h"} {
		if got := durationText(d); got != want {
			t.Errorf("%v is written %q, want %q", d, got, want)
		}
	}
}

func TestPlainErrors(t *testing.T) {
	a := &app{global: globalFlags{timeout: 10 * time.Second}}
	interrupted, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	if err := syscall.Kill(os.Getpid(), syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	<-interrupted.Done()
	for _, c := range []struct {
		err  error
		want string
	}{
		{errors.New("a: b"), "a: b"},
		{fmt.Errorf("get: %w", context.DeadlineExceeded), "get: timed out after 10s (--timeout)"},
		{fmt.Errorf("scan: %w", context.Canceled), "scan: interrupted"},
		{fmt.Errorf("scan: %w", context.Cause(interrupted)), "scan: interrupted"},
		{&client.GaveUpError{Cause: context.DeadlineExceeded, Last: &client.GaveUpError{Cause: context.DeadlineExceeded, Attempts: 21, Last: &shard.NotLeaderError{Shard: 1}}},
			"timed out after 10s (--timeout): the meta shard has no known leader: a majority of its replicas must be up (21 attempts); see `kiloraft doctor`"},
		{errors.New(`127.0.0.1:1: connection error: desc = "transport: Error while dialing: dial tcp 127.0.0.1:1: connect: connection refused"`), "127.0.0.1:1: connection refused"},
		{errors.New(`x: last connection error: connection error: desc = "error reading server preface: EOF"`), "x: error reading server preface: EOF"},
	} {
		if got := a.errorText(c.err); got != c.want {
			t.Errorf("%v\n is shown as %q, want %q", c.err, got, c.want)
		}
	}
}

// Characters that take two columns of a terminal do not upset a table.
func TestTablesOfWideCharacters(t *testing.T) {
	var b strings.Builder
	if err := writeTable(&b, []string{"KEY", "NODE"}, [][]string{{"用户/1", "1"}, {"größe", "22"}}); err != nil {
		t.Fatal(err)
	}
	if want := "KEY     NODE\n用户/1  1\ngröße   22\n"; b.String() != want {
		t.Errorf("the table is\n%swant\n%s", b.String(), want)
	}
	for widthMax, want := range map[int]string{6: "用户/1", 5: "用户…", 4: "用…", 1: "…"} {
		if got := truncate("用户/1", widthMax); got != want {
			t.Errorf("in %d columns: %q, want %q", widthMax, got, want)
		}
	}
}
