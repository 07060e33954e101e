package dropin

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/etcd/datadir"
	"github.com/kiloraft/kiloraft/etcd/member"
	"github.com/kiloraft/kiloraft/rpc/tracing"
)

func translate(args string, environment ...string) (*Node, error) {
	f, err := Parse(strings.Fields(args), environment)
	if err != nil {
		return nil, err
	}
	f.resolver = &fakeDNS{}
	return f.Translate(context.Background(), slog.New(slog.DiscardHandler))
}

func start(t *testing.T, args string, environment ...string) *Node {
	t.Helper()
	n, err := translate(args, environment...)
	if err == nil {
		err = n.Prepare()
	}
	if err != nil {
		t.Fatal(err)
	}
	return n
}

func TestDefaults(t *testing.T) {
	t.Chdir(t.TempDir())
	c := start(t, "-log-level warn --unsafe-no-fsync --enable-v2=false", "ETCD_NAME=a\r", "ETCD_VERSION=3.5").Config
	if c.Store != "a.etcd/member/kiloraft" || c.Listen != "localhost:2380" || c.Member.Existing ||
		c.EtcdPort.ListenURLs[0] != "http://localhost:2379" {
		t.Errorf("got %+v", c)
	}
	if state, err := datadir.Dir("a.etcd").Inspect(); state != datadir.Kiloraft {
		t.Errorf("there is no decoy: %v, %v", state, err)
	}
}

func TestRefusals(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, c := range []struct{ args, variable, want string }{
		{"--nope", "", "not defined"},
		{"--pre-vote false", "", "not a valid flag"},
		{"grpc-proxy start", "", "there is no grpc-proxy"},
		{"--name a", "ETCD_NAME=b", "conflicting"},
		{"", "ETCD_DISCOVERY=u", "--discovery is not supported"},
		{"--discovery-srv test --initial-cluster default=http://a:1", "", "conflicts with"},
		{"--discovery-srv test --initial-advertise-peer-urls http://192.0.2.9:2380", "", "0 of 2"},
		{"--host-whitelist a", "", "is not supported"},
		{"--listen-peer-urls https://localhost:1", "ETCD_PEER_CERT_ALLOWED_CN=a", "allowed-cn needs an https://"},
		{"--listen-peer-urls https://localhost:2380 --peer-auto-tls --peer-client-cert-auth", "", "needs an https://"},
		{"--listen-peer-urls https://localhost:2380", "", "or else --peer-auto-tls"},
		{"--auth-token jwt,pub-key=k", "", "only its own tokens"},
		{"--auto-compaction-retention 1x", "", "must be a duration"},
		{"--max-txn-ops many", "", "must be a number"},
		{"--initial-cluster a=http://localhost:2380", "", "lacks this member"},
		{"--listen-peer-urls unix://p:0 --initial-cluster default=http://a:1,b=http://b:1", "", "on Unix sockets"},
		{"--listen-peer-urls unix://p:0 --initial-cluster-state existing", "", "on Unix sockets"},
		{"--listen-peer-urls unix://p:0 --initial-cluster default=unix://p:0,b=unix://q:0", "", "is not NAME=http"},
		{"--initial-cluster-state old", "", "new or existing"},
	} {
		if _, err := translate(c.args, c.variable); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s %s: got %v, want %q", c.variable, c.args, err, c.want)
		}
	}
}

func TestIntentOutlivesItsFlags(t *testing.T) {
	t.Chdir(t.TempDir())
	start(t, "--initial-cluster-state existing --initial-cluster default=http://localhost:2380,b=http://localhost:1")
	n := start(t, "")
	if m := n.Config.Member; !m.Existing || len(m.InitialCluster) != 2 {
		t.Fatalf("without the flags the member is %+v", m)
	}
	if err := errors.Join(n.Fulfil(), os.MkdirAll(n.Config.Store+"/table", 0o700)); err != nil {
		t.Fatal(err)
	}
	if n, err := translate("--initial-cluster nonsense"); err != nil || !n.Config.Member.Existing {
		t.Errorf("a member with a cluster heeds --initial-cluster: %v", err)
	}
}

func TestTheLatestTokenFollowsTheFlag(t *testing.T) {
	t.Chdir(t.TempDir())
	if got := start(t, "").Config.Member.LatestToken; got != member.DefaultToken {
		t.Errorf("the default is %q", got)
	}
	n := start(t, "--initial-cluster-token first")
	if err := errors.Join(n.Fulfil(), os.MkdirAll(n.Config.Store+"/table", 0o700)); err != nil {
		t.Fatal(err)
	}
	for args, want := range map[string]string{"": "first", "--initial-cluster-token second": "second"} {
		if got := start(t, args).Config.Member.LatestToken; got != want {
			t.Errorf("%q: got %q", args, got)
		}
	}
}

func TestWhichFlagsFoundOnAWipedDisk(t *testing.T) {
	t.Chdir(t.TempDir())
	const remote = "--initial-advertise-peer-urls http://a:1 "
	n := start(t, remote)
	if err := errors.Join(n.Fulfil(), os.MkdirAll(n.Config.Store+"/table", 0o700)); err != nil {
		t.Fatal(err)
	}
	for args, want := range map[string]bool{
		"": false, remote: true, remote + "--initial-cluster-state existing": false,
		remote + "--initial-cluster default=http://a:1,b=http://b:1": false,
	} {
		if got := start(t, args).Config.Member.FoundsIfWiped; got != want {
			t.Errorf("%q: got %v", args, got)
		}
	}
}

func TestANewVolumeIsNoStore(t *testing.T) {
	t.Chdir(t.TempDir())
	n := start(t, "")
	if err := errors.Join(n.Fulfil(), os.MkdirAll(n.Config.Store+"/lost+found", 0o700)); err != nil {
		t.Fatal(err)
	}
	if _, err := translate(""); err == nil || !strings.Contains(err.Error(), "kiloraft is missing") {
		t.Errorf("got %v", err)
	}
}

func TestADamagedDatabaseIsNoEmptyStore(t *testing.T) {
	dir := datadir.Dir(t.TempDir())
	if err := datadir.WriteFile(dir.Database(), make([]byte, 4096)); err != nil {
		t.Fatal(err)
	}
	if _, err := translate("", "ETCD_DATA_DIR="+string(dir)); err == nil || !strings.Contains(err.Error(), "snap/db") {
		t.Errorf("got %v", err)
	}
}

func TestConfigFileReplacesFlagsAndVariables(t *testing.T) {
	path := filepath.Join(t.TempDir(), "etcd.yml")
	for _, content := range []string{
		"\ufeffname: a\r\nwal-dir:\r\nproxy: off\r\nnope: 1\r\nclient-transport-security:\r\n  cert-file: c\r\n",
		`{"name": "a", "log-outputs": ["stderr"], "client-transport-security": {"cert-file": "c"}}`,
	} {
		if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		f, err := Parse([]string{"--config-file", path, "--data-dir", "d"}, []string{"ETCD_NAME=b"})
		if err != nil || f.Dir() != "a.etcd" || f.Text("cert-file") != "c" {
			t.Errorf("%q: %v", content, err)
		}
	}
}

func FuzzParseFile(f *testing.F) {
	f.Add([]byte("a: &a {name: b}\npeer-transport-security:\n  <<: *a\n  allowed-cn: [x]\n"))
	f.Add([]byte("&a {<<: *a}"))
	f.Fuzz(func(t *testing.T, content []byte) {
		flags := &Flags{known: byName(), given: map[string]string{}}
		_ = flags.parseFile(content)
		for name := range flags.given {
			if flags.known[name].name != name {
				t.Errorf("%q is not in the table", name)
			}
		}
	})
}

func FuzzParse(f *testing.F) {
	f.Add("--name=a", "ETCD_DEBUG=true")
	f.Fuzz(func(t *testing.T, argument, variable string) {
		if strings.Contains(strings.ToLower(argument+variable), "config") {
			return // it would read any file
		}
		flags, err := Parse([]string{argument}, []string{variable})
		if err == nil && !flags.On("version") && !flags.On("check") && len(flags.changed(refused)) > 0 {
			t.Errorf("%v is accepted", flags.changed(refused))
		}
	})
}

func TestPeerAddresses(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, c := range []struct{ listen, advertise, wantListen, wantAdvertise string }{
		{"http://localhost:0", "", "localhost:0", ""},
		{"unix://peer.sock:0", "", "127.0.0.1:0", ""},
		{"unixs:///run/peer", "unixs:///run/peer", "127.0.0.1:0", ""},
		{"unix://peer.sock:0,http://0.0.0.0:8", "http://a:8", "0.0.0.0:8", ""},
		{"http://0.0.0.0:7", "", "0.0.0.0:7", "127.0.0.1:7"},
		{"http://127.0.0.1:7,http://0.0.0.0:8", "http://a:8", "0.0.0.0:8", ""},
		{"http://192.0.2.1:7,http://192.0.2.2:7", "http://192.0.2.2:7", "192.0.2.2:7", ""},
	} {
		n, err := translate("--listen-peer-urls=" + c.listen + " --initial-advertise-peer-urls=" + c.advertise)
		if err != nil || n.Config.Listen != c.wantListen || n.Config.Advertise != c.wantAdvertise {
			t.Errorf("%+v: got %+v, %v", c, n, err)
		}
	}
}

func TestSettingsOfFlags(t *testing.T) {
	t.Chdir(t.TempDir())
	for args, want := range map[string]string{
		"": "map[]",
		"--auto-compaction-retention 8 --auth-token-ttl 30":                "map[auth.token_ttl:30s]",
		"--auto-compaction-retention 1000 --auto-compaction-mode revision": "map[]",
		"--auth-token jwt,priv-key=k,ttl=10m":                              "map[auth.token_ttl:600s]",
	} {
		if n, err := translate(args); err != nil || fmt.Sprint(n.Config.Member.Settings) != want {
			t.Errorf("%s: got %+v, %v", args, n, err)
		}
	}
}

// Each flag that restricts access changes the configuration, or is refused.
func TestNoRestrictionIsIgnored(t *testing.T) {
	t.Chdir(t.TempDir())
	const peers = "--listen-peer-urls https://localhost:1 --peer-cert-file c --peer-key-file k --peer-trusted-ca-file a "
	describe := func(args string) string {
		n, err := translate(args)
		if err != nil {
			return err.Error()
		}
		return fmt.Sprint(n.Config.EtcdPort, *n.Config.Peers, n.Config.Member.Settings,
			n.Config.Member.Limits, n.Config.Member.NoTokens)
	}
	for _, base := range []string{peers, "--listen-peer-urls https://localhost:1 --peer-auto-tls "} {
		base += "--listen-client-urls https://localhost:2 "
		for flag := range strings.FieldsSeq("trusted-ca-file=x client-cert-auth client-crl-file=x host-whitelist=x " +
			"client-cert-allowed-hostname=x enable-grpc-gateway=false auth-token-ttl=1 peer-trusted-ca-file=x " +
			"peer-crl-file=x peer-cert-allowed-cn=x peer-cert-allowed-hostname=x auth-token= max-txn-ops=0 " +
			"max-request-bytes=9") {
			if describe(base+"--"+flag) == describe(base) {
				t.Errorf("--%s is ignored after %q", flag, base)
			}
		}
	}
}

func TestNoRestrictionOfTheFileIsIgnored(t *testing.T) {
	for content, refused := range map[string]bool{
		"client-transport-security: {allowed-cn: [a]}": true,
		"client-transport-security: {allowed-cn: []}":  false,
		"client-transport-security: {allowed-cn: ~}":   false,
		"ClientTLSInfo: {CRLFile: a}":                  true,
		"PeerTLSInfo: {CRLFile: a}":                    true,
		"HostWhitelist: {a: {}}":                       true,
	} {
		f := &Flags{known: byName(), given: map[string]string{}}
		if err := f.parseFile([]byte(content)); (err != nil) != refused {
			t.Errorf("%s: got %v", content, err)
		}
	}
}

func TestHTTPURLsServeNoKeysWithoutTheGateway(t *testing.T) {
	t.Chdir(t.TempDir())
	p := start(t, "--listen-client-http-urls http://localhost:1 --enable-grpc-gateway=false").Config.EtcdPort
	if len(p.ListenURLs) != 1 || len(p.MetricsURLs) != 1 {
		t.Errorf("got %+v", p)
	}
}

func TestWhatStartsEtcdIsAtMostWarnedOf(t *testing.T) {
	t.Chdir(t.TempDir())
	for args, want := range map[string]string{
		"--enable-v2 --wal-dir w --max-learners 0":                  "[]",
		"--max-request-bytes 10485760":                              "above Kiloraft's limit",
		"--election-timeout 50000":                                  "[]",
		"--election-timeout 50001":                                  "exceeds the maximum; using 50000",
		"--max-txn-ops 10000":                                       "[]",
		"--max-txn-ops 10001":                                       "above Kiloraft's limit of 10000",
		"--peer-client-cert-auth":                                   "has no effect, as in etcd",
		"--client-cert-auth":                                        "has no effect, as in etcd",
		"--initial-advertise-peer-urls http://a:1,http://b:1":       "only to the first",
		"--listen-peer-urls https://localhost:1 --peer-cert-file c": "share a secret",
	} {
		if n, err := translate(args); err != nil || !strings.Contains(fmt.Sprint(n.Warnings), want) {
			t.Errorf("%s: got %+v, %v", args, n, err)
		}
	}
}

func TestALogWithoutItsDatabaseIsNoEmptyStore(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := datadir.WriteFile("fast/0-0.wal", nil); err != nil {
		t.Fatal(err)
	}
	if _, err := translate("--wal-dir fast"); err == nil || !strings.Contains(err.Error(), "snap/db is missing") {
		t.Errorf("got %v", err)
	}
}

func TestTheLocalAddress(t *testing.T) {
	t.Chdir(t.TempDir())
	for args, want := range map[string]bool{
		"": false, "--feature-gates SetMemberLocalAddr=false": false,
		"--feature-gates A=false,SetMemberLocalAddr=true": true, "--experimental-set-member-localaddr": true,
	} {
		n := start(t, "--initial-advertise-peer-urls http://a:1,http://0.0.0.0:1,http://192.0.2.1:1 "+args)
		if got := n.Config.Member.LocalAddr; (got.String() == "192.0.2.1") != want {
			t.Errorf("%s: got %v", args, got)
		}
	}
}

func TestKeepaliveFlags(t *testing.T) {
	t.Chdir(t.TempDir())
	for args, want := range map[string]string{ // the last number counts warnings
		"":                            "0s 0s 0s 0",
		"--min-time=1s":               "1s 0s 0s 0",
		"--min-time=1m":               "5s 0s 0s 0",
		"--min-time=-1s":              "0s 0s 0s 1",
		"--interval=10s --timeout=3s": "0s 10s 3s 0",
		"--interval=1m":               "0s 20s 1m0s 0",
		"--timeout=20s":               "0s 20s 2h0m0s 0",
		"--interval=10s --timeout=0":  "0s 0s 0s 0",
		"--interval=0 --timeout=3s":   "0s 0s 0s 0",
	} {
		n := start(t, strings.ReplaceAll(args, "--", "--grpc-keepalive-"))
		m := n.Config.Member
		if got := fmt.Sprint(m.ClientPingMin, m.PingIdle, m.PingTimeout, len(n.Warnings)); got != want {
			t.Errorf("%s: got %s, want %s", args, got, want)
		}
	}
}

func TestOnlyValuesThatEtcdAcceptsAreWarnings(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := os.WriteFile("etcd.yml", []byte("grpc-keepalive-interval: -1\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	const enable, rate = "--enable-distributed-tracing ", "--distributed-tracing-sampling-rate"
	for _, args := range []string{"--warning-apply-duration=100", "--warning-unary-request-duration=soon",
		"--grpc-keepalive-min-time=5", "--grpc-keepalive-interval=1d", "--grpc-keepalive-timeout=x",
		rate + "=0.5", enable + rate + "=-1", enable + rate + "=1000001"} {
		name, _, _ := strings.Cut(strings.TrimPrefix(args, enable), "=")
		if _, err := translate(args); err == nil || !strings.Contains(err.Error(), name) {
			t.Errorf("%s: %v", args, err)
		}
	}
	for args, warnings := range map[string]int{"--warning-apply-duration=-1s": 1, "--config-file=etcd.yml": 1,
		enable + "--distributed-tracing-address=https://localhost:4317": 1, rate + "=-1": 0} {
		if n := start(t, args); len(n.Warnings) != warnings || n.Config.Tracing.Enabled {
			t.Errorf("%s: %q, %+v", args, n.Warnings, n.Config.Tracing)
		}
	}
	want := tracing.Config{Enabled: true, Address: "localhost:1", Service: "etcd", SamplingRate: 5}
	if got := start(t, enable+rate+"=5 --distributed-tracing-address=localhost:1").Config.Tracing; got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}
