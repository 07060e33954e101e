package process

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/clitest"
	"github.com/kiloraft/kiloraft/rpc/tracing"
	"github.com/kiloraft/kiloraft/server"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/porttest"
)

// startConfig runs `start`, and returns the configuration that the server gets.
func startConfig(t *testing.T, env map[string]string, args ...string) (server.Config, clitest.Result) {
	t.Helper()
	var got server.Config
	c := clitest.Command{Env: env, Commands: withServer(func(_ context.Context, c server.Config) error { got = c; return nil })}
	r := c.Run(t, append([]string{"start"}, args...)...)
	got.Logger = nil
	return got, r
}

// Each flag of start means the same from a file with CRLF, with blanks, and with quotes that no shell has removed.
func TestStartIgnoresWhatSurroundsAValue(t *testing.T) {
	values := map[string]string{"store": "here", "certs-dir": "certs", "insecure": "false", "memory": "256MiB", "listen": "0.0.0.0:9000", "advertise": "n1:9000",
		"http": "0.0.0.0:9001", "join": "n1:9000,n2:9000", "log-level": "error", "locality": "region=eu,zone=a"}
	var want string
	for _, form := range []string{"%s", "%s\r", " %s \r\n", "\ufeff%s", "\"%s\"\r"} {
		env, args := map[string]string{}, []string{}
		for flag, value := range values {
			env[cli.EnvName(flag)] = fmt.Sprintf(form, value)
			args = append(args, "--"+flag+"="+fmt.Sprintf(form, value))
		}
		fromEnv, r := startConfig(t, env)
		fromArgs, _ := startConfig(t, nil, args...)
		if want == "" {
			want = fmt.Sprintf("%#v", fromEnv)
		}
		if r.Code != cli.ExitDone || fmt.Sprintf("%#v", fromEnv) != want || fmt.Sprintf("%#v", fromArgs) != want {
			t.Errorf("%q: %+v\nvariables %#v\nflags     %#v\nwant      %s", form, r, fromEnv, fromArgs, want)
		}
	}
}

// A node finds itself in --join by the text of its address.
func TestStartSpellsAddressesOneWay(t *testing.T) {
	c, r := startConfig(t, nil, "--store", "d", "--certs-dir", "c", "--listen", ":7400", "--http", "https://0.0.0.0:7401/", "--advertise", "N1.example.org:7400",
		"--join", "https://n1.example.org:7400, N2.example.org:7400,", "--join", "n2.example.org:7400", "--locality", "region=eu,zone=a,")
	if c.Listen != "0.0.0.0:7400" || c.HTTP != "0.0.0.0:7401" || c.Advertise != "n1.example.org:7400" || c.Locality != "region=eu,zone=a" ||
		!slices.Equal(c.Join, []string{"n1.example.org:7400", "n2.example.org:7400"}) {
		t.Errorf("%+v: %+v", r, c)
	}
}

func TestElectionTimeoutAsTyped(t *testing.T) {
	for text, want := range map[string]time.Duration{"400": 400 * time.Millisecond, "400ms": 400 * time.Millisecond,
		" 5 s\r": 5 * time.Second, "\"5000\"": 5 * time.Second, "1.5s": 1500 * time.Millisecond} {
		env := map[string]string{"KILORAFT_ELECTION_TIMEOUT": text}
		if c, r := startConfig(t, env, "--insecure", "--store", "d"); c.Raft.ElectionTimeout != want {
			t.Errorf("--election-timeout %q is %v, want %v: %+v", text, c.Raft.ElectionTimeout, want, r)
		}
	}
	for _, text := range []string{"0", "-1s", "soon", "1.5"} {
		_, r := startConfig(t, nil, "--insecure", "--store", "d", "--election-timeout="+text)
		r.Fails(t, cli.ExitUsage, "a number of milliseconds")
	}
	if c, _ := startConfig(t, nil, "--insecure", "--store", "d", "--election-timeout=51s"); c.Check() == nil {
		t.Error("51 s are accepted")
	}
}

func TestSizesOfOtherTools(t *testing.T) {
	for text, want := range map[string]int64{"512m": 512 << 20, "2g": 2 << 30, "512Mi": 512 << 20, "2G": 2e9, "1e9": 1e9, "1.5GiB": 3 << 29, "512 MB": 512e6} {
		if c, r := startConfig(t, nil, "--insecure=yes", "--store", "d", "--memory", text); c.MemoryBytes != want {
			t.Errorf("--memory %q is %d, want %d: %+v", text, c.MemoryBytes, want, r)
		}
	}
}

// Earlier releases took the CR of a variable for a part of the store's name.
func TestStoreUnderANameWithCR(t *testing.T) {
	for _, c := range []struct {
		typed  string
		stores []string
		want   string // the store that the node gets; "": it does not start
		says   string
	}{
		{typed: "n1\r", want: "n1"},
		{typed: "n1\r", stores: []string{"n1"}, want: "n1"},
		{typed: "a\r/n1", stores: []string{"a/n1"}, want: "a/n1"},
		{typed: "n1\r", stores: []string{"n1\r"}, want: "n1\r", says: `rename it to "n1"`},
		{typed: "n1 ", stores: []string{"n1 "}, want: "n1 ", says: `rename it to "n1"`},
		{typed: "n1/\r", stores: []string{"n1/\r"}, want: "n1/\r", says: `"n1/\r"`},
		{typed: "n1\r", stores: []string{"n1", "n1\r"}, says: `both "n1\r" and "n1"`},
		{typed: "n1", stores: []string{"n1\r"}, says: `"n1\r" has one`},
		{typed: "n1", stores: []string{"n1/\r"}, says: `"n1/\r" has one`},
		{typed: "a/n1", stores: []string{"a\r/n1"}, says: `"a\r/n1" has one`},
		{typed: "n1", stores: []string{"n1", "n1\r"}, want: "n1", says: `"n1\r" has another store`},
		{typed: "~/n1", want: "/home/k/n1"},
		{typed: "~/n1", stores: []string{"~/n1"}, want: "~/n1", says: "rename it"},
	} {
		t.Chdir(t.TempDir())
		for _, dir := range c.stores {
			if err := os.MkdirAll(dir, 0o700); err != nil {
				t.Fatal(err)
			}
			if err := os.WriteFile(filepath.Join(dir, "KILORAFT"), nil, 0o600); err != nil {
				t.Fatal(err)
			}
		}
		got, r := startConfig(t, map[string]string{"KILORAFT_STORE": c.typed, "HOME": "/home/k"}, "--insecure")
		if got.Store != c.want || (r.Code == cli.ExitDone) != (c.want != "") || !strings.Contains(r.Stderr, c.says) || c.says == "" && r.Stderr != "" {
			t.Errorf("%q with the stores %q: the node gets %q, %+v; want %q and %q", c.typed, c.stores, got.Store, r, c.want, c.says)
		}
	}
}

func TestStartIsConfiguredByTheEnvironment(t *testing.T) {
	env := map[string]string{"KILORAFT_STORE": "here", "KILORAFT_INSECURE": "true", "KILORAFT_MEMORY": "256MiB",
		"KILORAFT_LISTEN": "127.0.0.1:9000", "KILORAFT_ADVERTISE": "localhost:9000", "KILORAFT_HTTP": "127.0.0.1:9001",
		"KILORAFT_JOIN": "127.0.0.1:7400,[::1]:7402", "KILORAFT_LOG_LEVEL": "error", "KILORAFT_LOCALITY": "zone=a",
		"KILORAFT_DISTRIBUTED_TRACING_ADDRESS": "127.0.0.1:9002"}
	got, r := startConfig(t, env, "--listen", "127.0.0.1:9100")
	r.Succeeds(t)
	want := server.Config{Store: "here", Listen: "127.0.0.1:9100", Advertise: "localhost:9000", HTTP: "127.0.0.1:9001", Insecure: true,
		MemoryBytes: 256 << 20, Join: []string{"127.0.0.1:7400", "[::1]:7402"}, Version: clitest.Build.String(),
		Locality: "zone=a", Tracing: tracing.Config{Address: "127.0.0.1:9002", Service: "kiloraft"}}
	want.Raft.ElectionTimeout = time.Second
	if fmt.Sprintf("%+v", got) != fmt.Sprintf("%+v", want) {
		t.Errorf("the server was configured as\n%+v, want\n%+v", got, want)
	}

	env["KILORAFT_MEMORY"] = "much"
	clitest.Command{Env: env}.Run(t, "start").Fails(t, cli.ExitUsage, "KILORAFT_MEMORY")
}

func TestBlanksInListsDoNotMatter(t *testing.T) {
	got, r := startConfig(t, nil, "--insecure", "--store", "d", "--join", "127.0.0.1:1, 127.0.0.1:2 ,127.0.0.1:3", "--locality", "region=eu, zone=a")
	if r.Code != cli.ExitDone || !slices.Equal(got.Join, []string{"127.0.0.1:1", "127.0.0.1:2", "127.0.0.1:3"}) || got.Locality != "region=eu,zone=a" {
		t.Errorf("%+v: --join is %q, --locality %q", r, got.Join, got.Locality)
	}
}

func TestStartTakesTheFlagsOfEtcd(t *testing.T) {
	env := map[string]string{"KILORAFT_ADVERTISE_CLIENT_URLS": "https://n1:2379", "KILORAFT_KEY_FILE": "\"~/k.pem\"\r", "KILORAFT_ALLOW_PLAINTEXT": "true\r", "HOME": "/home/k"}
	got, r := startConfig(t, env, "--store", "d", "--certs-dir", "c", "--listen-client-urls=https://[::]:2379/,http://localhost:2381", "--listen-client-urls", "http://[::1]:2381",
		"--cert-file", "c.pem", "--trusted-ca-file=ca.pem", "--client-cert-auth=true", "--allow-anonymous=false", "--client-crl-file", "crl", "--tls-min-version", "TLS1.2",
		"--tls-max-version=TLS1.3", "--cipher-suites", "A,B")
	r.Succeeds(t)
	want := server.EtcdPortConfig{ListenURLs: []string{"https://[::]:2379/,http://localhost:2381", "http://[::1]:2381"}, AdvertiseURLs: []string{"https://n1:2379"},
		CertFile: "c.pem", KeyFile: "/home/k/k.pem", TrustedCAFile: "ca.pem", ClientCertAuth: true, ClientCRLFile: "crl", TLSMinVersion: "TLS1.2", TLSMaxVersion: "TLS1.3",
		CipherSuites: []string{"A,B"}, AllowPlaintext: true}
	if fmt.Sprintf("%#v", got.EtcdPort) != fmt.Sprintf("%#v", want) {
		t.Errorf("the port was configured as\n%+v, want\n%+v", got.EtcdPort, want)
	}
}

func TestStartNamesWhatReplacesAFlagOfEtcd(t *testing.T) {
	for flag, says := range map[string]string{"--data-dir=d": "etcd's; set --store", "--listen-metrics-urls": "with --http", "--other": "unknown flag: --other (see"} {
		clitest.Command{}.Run(t, "start", flag).Fails(t, cli.ExitUsage, says)
	}
}

func TestStartEnds(t *testing.T) {
	args := []string{"start", "--store", "d", "--insecure"}
	ctx, cancel := context.WithCancel(context.Background())
	stopped := clitest.Command{Commands: withServer(func(ctx context.Context, _ server.Config) error { cancel(); <-ctx.Done(); return ctx.Err() })}
	if r := stopped.RunContext(t, ctx, args...); r.Code != cli.ExitDone || r.Stderr != "" {
		t.Errorf("interrupted: %+v", r)
	}
	failed := clitest.Command{Commands: withServer(func(context.Context, server.Config) error { return errors.New("store d belongs to another cluster") })}
	failed.Run(t, args...).Is(t, cli.ExitFailed, "", "kiloraft: start: store d belongs to another cluster\n")
	refused := clitest.Command{Commands: withServer(func(context.Context, server.Config) error {
		return fmt.Errorf("check: %w", &shard.InvalidError{Field: "--listen", Reason: "is odd"})
	})}
	refused.Run(t, args...).Fails(t, cli.ExitUsage, "--listen is odd")
}

// TestInitOfANodeThatIsDown: init waits for a node that starts, and says in the end why it got no answer.
func TestInitOfANodeThatIsDown(t *testing.T) {
	dead := porttest.Reserve(t)
	r := clitest.Command{}.Run(t, "init", "--timeout", "1s", "--endpoints", dead)
	r.Fails(t, cli.ExitFailed, "timed out after 1s (--timeout): cannot connect to "+dead+": connection refused")
}

func TestStandbyFlag(t *testing.T) {
	if c, r := startConfig(t, nil, "--insecure", "--store", "d", "--standby"); !c.Standby {
		t.Errorf("no standby: %+v", r)
	}
}
