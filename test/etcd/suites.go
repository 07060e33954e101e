package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/kiloraft/kiloraft/test/internal/subprocess"
)

// suite is a program with tests, and the servers that it gets.
type suite struct {
	name    string
	build   builder
	args    []string
	servers servers
}

// A builder builds what a suite needs, and returns the command that runs it.
type builder func(context.Context, *config) (*exec.Cmd, error)

type servers int

const (
	ownServers    servers = iota // each test starts its own, with ETCD_COMMAND or KILORAFT
	quietCluster                 // all tests share ETCD_ENDPOINTS
	faultyCluster                // the same, with the nemesis
)

const storageTests = "k8s.io/apiserver/pkg/storage/"

// needNewStore matches the tests of etcd3 that name absolute revisions. They fail on a used etcd, too.
const needNewStore = "TestCorrectness|TestTooLargeResourceVersionErrorForWatchList|" +
	"TestWatch/RangeStream/WatchSemantics/sendInitialEvents=false,_RV=1"

// commonLeftOut and e2eLeftOut match the tests of etcd that need what Kiloraft does differently.
// test/etcd/README.md has the reasons, in the same order.
var (
	commonLeftOut = []string{
		"^TestMemberAdd$/./^StrictReconfigCheck$/^NoWaitForQuorum$",
		"^TestMemberRemove$/^StrictReconfigCheck$/^NoWaitForQuorum$",
		"^Test(Alarm|AuthAlarm)$", "^TestAuthJWTOnly$", "^TestAuthority$",
	}
	e2eLeftOut = []string{
		"Downgrade|MixVersions|ReleaseUpgrade|ClusterUpgrade",
		"Discovery|[Gg]rpc[Pp]roxy|Gateway|UnixPeers|^TestClusterVersion",
		"Corrupt[IH]|DetectsCorruption|DetectCorruption|V2Deprecation|Migrate|DefragOffline|" +
			"BreakConsistentIndex|ForceNewCluster_(MemberCount|Backend)",
		"BootstrapDefragFlag|SnapshotCatchupEntriesFlag|DeprecatedFlags|MissingClientTLSInfo|ConnectionRejectMessage|" +
			"ServerJsonLogging|WarningApplyDuration",
		"NoMetricsMissing|V3Metrics|ConnectionMultiplexing|MaxStreams_ReachLimit",
		"^TestHTTP(Health|LivezReadyz)Handler$/(no_space|corrupt|partitioned)",
		"EtcdPeer(CN|MultiCN|Name)Auth",
		"OneMemberDown",
		"Reproduce20340",
		"CtlV3GetFormat|SnapshotVersion|RestoreCompactionRevBump|CurlV3Maintenance(Defragment|Hash|Snapshot)",
		"WatchDelayFor",
		"EtcdExampleConfig|EtcdPeerLocalAddr|Completion",
	}
)

var suites = []suite{
	{name: "contract", build: goTests(".", "./contract"), servers: quietCluster},
	{name: "contract-split", build: goTests(".", "./contract"), args: []string{"-split"}, servers: quietCluster},
	{name: "recipes", build: goTests(".", "./recipes"), servers: quietCluster},
	{name: "python", build: pythonTests, servers: quietCluster},
	{name: "etcd3", build: goTests("kubernetes", storageTests+"etcd3"), args: []string{"-test.parallel=8"}},
	{name: "cacher", build: goTests("kubernetes", storageTests+"cacher"), args: []string{"-test.parallel=8"}},
	{name: "factory", build: goTests("kubernetes", storageTests+"storagebackend/factory"), args: []string{"-test.parallel=8"}},
	{name: "embedded", build: goTests("kubernetes", "./embedded")},
	{name: "common", build: etcdsTests("common", "-tags=e2e"),
		args: []string{"-test.skip=" + strings.Join(commonLeftOut, "|")}},
	{name: "e2e", build: etcdsTests("e2e"), args: []string{"-test.skip=" + strings.Join(e2eLeftOut, "|")}},
	{name: "robustness", build: goTests(".", "./robustness")},
	{name: "options", build: goTests(".", "./options")},
	{name: "migration", build: migrationTests},
	{name: "json", build: jsonTests},
	{name: "contract-faults", build: goTests(".", "./contract"), args: []string{"-split", "-test.count=2"}, servers: faultyCluster},
	{name: "etcd3-faults", build: goTests("kubernetes", storageTests+"etcd3"), args: []string{"-test.parallel=1", "-test.skip=" + needNewStore}, servers: faultyCluster},
}

// goTests builds the tests of a package, with the module in a folder.
func goTests(module, pkg string, flags ...string) builder {
	return func(ctx context.Context, c *config) (*exec.Cmd, error) {
		binary := filepath.Join(c.bin, filepath.Base(pkg)+".test")
		_, err := output(ctx, "go", append([]string{"test", "-C", module, "-trimpath", "-vet=off", "-c", "-o", binary, pkg}, flags...)...)
		return subprocess.Command(ctx, binary, "-test.v", "-test.timeout=30m", "-test.run="+c.only, fmt.Sprint("-test.short=", c.short)), err
	}
}

// buildPrograms builds packages, by the names of their binaries.
func (c *config) buildPrograms(ctx context.Context, packages map[string]string) error {
	for name, pkg := range packages {
		if _, err := output(ctx, "go", "build", "-trimpath", "-o", filepath.Join(c.bin, name), pkg); err != nil {
			return err
		}
	}
	return nil
}

// etcdsTests builds a package of etcd's own tests, which start Kiloraft under the name etcd. They use fixed ports.
func etcdsTests(pkg string, flags ...string) builder {
	const module = "go.etcd.io/etcd/tests/v3"
	return func(ctx context.Context, c *config) (*exec.Cmd, error) {
		cmd, err := goTests(".", module+"/"+pkg, flags...)(ctx, c)
		if err != nil {
			return nil, err
		}
		source, err := output(ctx, "go", "list", "-m", "-f", "{{.Dir}}", module)
		if err != nil {
			return nil, err
		}
		bin := filepath.Join(c.bin, "replaced")
		fixtures := filepath.Join(strings.TrimSpace(string(source)), "fixtures")
		cmd.Dir = filepath.Join(bin, "work") // some tests leave data there, and read ../fixtures
		cmd.Args = append(cmd.Args, "-bin-dir", bin, "-cert-dir", fixtures)
		for _, name := range []string{"work", "etcd", "fixtures"} {
			_ = os.RemoveAll(filepath.Join(bin, name)) // or else a call below fails
		}
		err = c.buildPrograms(ctx, map[string]string{
			"replaced/etcdctl": "go.etcd.io/etcd/etcdctl/v3", "replaced/etcdutl": "go.etcd.io/etcd/etcdutl/v3"})
		return cmd, errors.Join(err, os.Mkdir(cmd.Dir, 0o755), os.Symlink(c.kiloraft, filepath.Join(bin, "etcd")),
			os.Symlink(fixtures, filepath.Join(bin, "fixtures")))
	}
}

func migrationTests(ctx context.Context, c *config) (*exec.Cmd, error) {
	err := c.buildPrograms(ctx, map[string]string{"etcd": "go.etcd.io/etcd/server/v3", "etcdctl": "go.etcd.io/etcd/etcdctl/v3", "etcdutl": "go.etcd.io/etcd/etcdutl/v3"})
	if err != nil {
		return nil, err
	}
	return goTests(".", "./migration")(ctx, c)
}

func jsonTests(ctx context.Context, c *config) (*exec.Cmd, error) {
	if err := c.buildPrograms(ctx, map[string]string{"etcd": "go.etcd.io/etcd/server/v3"}); err != nil {
		return nil, err
	}
	return goTests(".", "./gateway")(ctx, c)
}

func pythonTests(ctx context.Context, _ *config) (*exec.Cmd, error) {
	for _, python := range []string{"python3", "/usr/bin/python3"} {
		if subprocess.Command(ctx, python, "-c", "import etcd3").Run() == nil {
			return subprocess.Command(ctx, python, "-u", "python/client_test.py"), nil
		}
	}
	return nil, errors.New("python3 lacks the module etcd3; on Debian, run `apt-get install python3-etcd3`")
}

func (c *config) logPath(s suite) string { return filepath.Join(c.bin, s.name+".log") }

// run builds and runs a suite. After an error the result has the tests that ran.
func (c *config) run(ctx context.Context, s suite) (r result, err error) {
	cmd, err := s.build(ctx, c)
	if err != nil {
		return r, err
	}
	log, err := os.Create(c.logPath(s))
	if err != nil {
		return r, err
	}
	defer log.Close()
	cmd.Args, cmd.Stdout, cmd.Stderr = append(cmd.Args, s.args...), log, log
	faults, runErr := c.runWithServers(ctx, s, cmd)
	text, err := os.ReadFile(log.Name())
	r = summarize(string(text))
	r.faults = faults
	if r.passed == 0 {
		err = errors.Join(err, errors.New("no test has passed"))
	}
	return r, errors.Join(runErr, err)
}

// runWithServers runs the command of a suite. It returns a description of the faults.
func (c *config) runWithServers(ctx context.Context, s suite, cmd *exec.Cmd) (faults string, err error) {
	dir, err := os.MkdirTemp("", "kiloraft-suite-")
	if err != nil {
		return "", err
	}
	defer os.RemoveAll(dir)
	script, err := filepath.Abs("node.sh")
	if err != nil {
		return "", err
	}
	cmd.Env = append(cmd.Env, "TMPDIR="+dir, fmt.Sprintf("ETCD_COMMAND='%s' '%s'", script, c.kiloraft))
	if s.servers == ownServers {
		return "", cmd.Run()
	}
	cluster := new(cluster)
	cluster.Binary, cluster.Dir, cluster.Detached = c.kiloraft, dir, true
	defer func() { err = errors.Join(err, cluster.stop()) }()
	if err := cluster.create(ctx, filepath.Join(c.bin, s.name)); err != nil {
		return "", err
	}
	cmd.Env = append(cmd.Env, "ETCD_ENDPOINTS="+strings.Join(cluster.endpoints(), ","))
	if s.servers == quietCluster {
		return "", cmd.Run()
	}
	n := &nemesis{cluster: cluster, log: cmd.Stdout}
	err = n.during(ctx, cmd.Run)
	return n.String(), err
}
