//go:build releases

package upgrade

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/test/internal/subprocess"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
	"github.com/kiloraft/kiloraft/test/releases/history"
	"github.com/kiloraft/kiloraft/test/releases/releasetest"
)

// noDeadline is a timeout that no test lives to see. So a caller that has returned was told, and has not given up.
const noDeadline = time.Hour

// bothWaysForward are the phrases with which a node refuses to migrate its store.
var bothWaysForward = []string{"was not migrated", "stop all nodes", "node by node to Kiloraft 0.14.0", "kiloraft upgrade finalize"}

// migrate stops all nodes, and starts them with today's binary.
func (c *cluster) migrate() {
	c.T.Helper()
	c.Stop(syscall.SIGTERM)
	c.Binary = today
	for _, n := range c.Nodes {
		n.Start(today)
	}
	c.awaitVersion("upgraded", clusterversion.Oldest)
}

func (c *cluster) signal(s syscall.Signal) {
	for _, n := range c.Nodes {
		if err := n.Process().Signal(s); err != nil {
			c.T.Fatal(err)
		}
	}
}

// expectOneRestartStopsNobody restarts the first of three old nodes with today's binary: first beside the others, and then
// while they are unreachable. They must go on serving. It ends with a start of the old binary on that store, for which the
// caller waits. start starts a node, and write needs a quorum.
func expectOneRestartStopsNobody(c *cluster, old string, start func(i int, binary string), write func()) {
	t, n, others := c.T, c.Nodes[0], c.through(c.Nodes[1:]...)
	t.Helper()
	expectRefusal := func() {
		t.Helper()
		n.Process().Wait().ExpectRefusal(t, bothWaysForward...)
		write()
	}
	n.Stop()
	start(0, today)
	expectRefusal()

	others.signal(syscall.SIGSTOP)
	start(0, today)
	n.Process().AwaitLog("waiting for a quorum")
	others.signal(syscall.SIGCONT)
	expectRefusal()

	start(0, old)
}

func TestMigration(t *testing.T) {
	forMigratedVersions(t, func(t *testing.T, old earlier) { testMigration(startOldCluster(t, old.binary, 3)) })
}

func TestMigrationOfVersion14WithoutFinalization(t *testing.T) {
	t.Parallel()
	testMigration(startOldCluster(t, releasetest.Binary(t, history.Release85b0b914), 3, "--cluster-version", "13"))
}

func testMigration(c *cluster) {
	t, old := c.T, c.Binary
	start := func(i int, binary string) { c.Nodes[i].Start(binary) }
	expectOneRestartStopsNobody(c, old, start, func() { c.MustRun(nil, "kv", "put", "key", "before") })
	c.Nodes[0].AwaitReady()

	fresh := releasetest.NewNode(t, "--join", c.EndpointList())
	fresh.Start(today).Process().Wait().ExpectRefusal(t, "upgrade the cluster first")
	if got := storeFormat(fresh); got != storeFormatOf(clusterversion.V1) {
		t.Errorf("a refused join has left a store of format %d, which older binaries cannot use", got)
	}

	// Two nodes are a quorum, and the third is behind when it follows.
	quorum, late := c.through(c.Nodes[:2]...), c.Nodes[2]
	late.Kill()
	quorum.MustRun(nil, "kv", "put", "key", "without the third")
	quorum.Stop(syscall.SIGKILL)
	c.Binary, quorum.Binary = today, today
	quorum.Nodes[0].Start(today).Process().AwaitLog("waiting for a quorum")
	c.through(quorum.Nodes[0]).Run("status", "--timeout", "2s").ExpectRefusal(t, "does not serve its cluster yet", "a quorum")
	quorum.Nodes[1].Start(today)
	releasetest.ExpectText(t, quorum.Run("kv", "get", "key").Stdout, "without the third")
	quorum.MustRun(nil, "kv", "put", "key", "migrated")
	late.Start(today)
	c.awaitVersion("upgraded", clusterversion.Oldest)
	c.AwaitHealthy()
	c.CompareReplicas()

	// The way back to the last release is open until the finalization.
	late.Restart(lastRelease(t))
	releasetest.ExpectText(t, c.through(late).Run("kv", "get", "key").Stdout, "migrated")
	late.Restart(today)
	c.finalize()
}

// A node that was down during the migration, and returns with its old binary, stops nobody but itself. One of
// 0.14.0 even follows the others.
func TestOldNodeReturnsAfterTheMigration(t *testing.T) {
	t.Parallel()
	old := releasetest.Binary(t, history.Release85b0b914)
	c := startOldCluster(t, old, 3, "--cluster-version", "13")
	c.Stop(syscall.SIGTERM)
	c.Binary = today
	c.Nodes[0].Start(today)
	c.Nodes[1].Start(today)
	c.through(c.Nodes[:2]...).MustRun(nil, "kv", "put", "key", "migrated")
	c.Nodes[2].Start(old)
	c.awaitVersion("mixed", clusterversion.Oldest)
	c.CompareReplicas()
}

func TestMigrationOfMembers(t *testing.T) {
	cputest.Long(t) // it builds a release that no short test needs
	t.Parallel()
	old := releasetest.Binary(t, history.Release6104a0b4)
	c, _, start := startMembers(t, old)
	write := func() {
		clients := c.through(c.Nodes[1:]...).startLoads(loadConfig{name: fmt.Sprint("etcd", time.Now().UnixNano()),
			program: todaysLoad, etcd: true, workers: 1, rate: lightRate})
		clients.progress()
		clients.finish()
	}
	expectOneRestartStopsNobody(c, old, start, write)
	c.Nodes[0].AwaitReady()
	c.Stop(syscall.SIGTERM)
	for i := range c.Nodes {
		start(i, today)
	}
	for _, n := range c.Nodes {
		n.AwaitReady()
	}
	write()
}

// The nodes have certificates, and are a standby.
func TestMigrationOfASecureStandby(t *testing.T) {
	cputest.Long(t) // it builds a release that no short test needs
	t.Parallel()
	old, dir := releasetest.Binary(t, history.Release6104a0b4), t.TempDir()
	certs := []string{"--certs-dir", filepath.Join(dir, "certs")}
	run := func(binary string, args ...string) releasetest.Output {
		return releasetest.Run(t, binary, slices.Concat(args, certs)...)
	}
	mustRun := func(binary string, args ...string) string {
		t.Helper()
		o := run(binary, args...)
		if o.Code != 0 {
			t.Fatalf("%v: %+v", args, o)
		}
		return o.Stdout
	}
	for _, line := range []string{"cert create-ca", "cert create-node 127.0.0.1", "cert create-client admin --admin"} {
		mustRun(old, strings.Fields(line)...)
	}
	c := newCluster(t, releasetest.NewNode(t), releasetest.NewNode(t), releasetest.NewNode(t))
	start := func(i int, binary string) {
		n := c.Nodes[i]
		n.LogFile = filepath.Join(t.TempDir(), "log")
		if err := n.Node.Start(binary, slices.Concat(certs, []string{"--join", c.EndpointList(), "--standby"})...); err != nil {
			t.Fatal(err)
		}
		n.Node.Process().EndWithTest(t)
	}
	for i := range c.Nodes {
		start(i, old)
	}
	reach := []string{"--endpoints", c.EndpointList(), "--timeout", releasetest.Patience.String()}
	mustRun(old, append(reach, "status", "--wait", "--nodes", "3")...)
	expectOneRestartStopsNobody(c, old, start, func() { mustRun(old, append(reach, "placement", "resume")...) })
	mustRun(old, append(reach, "status", "--wait", "--nodes", "3")...)
	c.Stop(syscall.SIGTERM)
	for i := range c.Nodes {
		start(i, today)
	}
	mustRun(today, append(reach, "status", "--wait", "--nodes", "3")...)
	c.expectStoresAt(clusterversion.Oldest)
	releasetest.ExpectText(t, run(today, append(reach, "kv", "put", "key", "value")...).Stderr, "standby")
}

// Neither side waits for its deadline.
func TestOlderClientsAndNodesAreRefusedAtOnce(t *testing.T) {
	forMigratedVersions(t, func(t *testing.T, old earlier) {
		newer, older := found(t, today), found(t, old.binary)
		for _, args := range [][]string{{"kv", "put", "key", "value"}, {"kv", "get", "key"}, {"kv", "scan"}} {
			args = append(args, "--timeout", noDeadline.String())
			newer.RunWith(old.binary, args...).ExpectRefusal(t, "rebuild")
			older.RunWith(today, args...).ExpectRefusal(t, "0.14.0")
		}
		program := subprocess.Command(t.Context(), releasetest.Program(t, old.Commit, "testdata/rarer"), newer.EndpointList(), "write")
		releasetest.StartProcess(t, program).Wait().ExpectRefusal(t, "rebuild")

		ctx, cancel := context.WithTimeout(t.Context(), releasetest.Patience)
		defer cancel()
		_, err := client.Open(ctx, client.Options{Endpoints: older.Endpoints(), DialTimeout: noDeadline})
		if err == nil || ctx.Err() != nil || !strings.Contains(err.Error(), "0.14.0") {
			t.Errorf("today's client gets %v", err)
		}
	})
}
