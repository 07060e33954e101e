//go:build releases

package stores

import (
	"flag"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/releases/releasetest"
)

var arm64Flag = flag.String("arm64", "", "the path of today's binary for linux/arm64, which TestArm64 runs")

// emulator refuses a binary for any architecture but arm64.
const emulator = "qemu-aarch64-static"

// startOn starts a node with the emulated binary for arm64, or else with this machine's.
func startOn(n *releasetest.Node, arm64 bool) {
	if arm64 {
		n.Wrapper = []string{emulator}
		n.Start(*arm64Flag)
	} else {
		n.Wrapper = nil
		n.Start(today)
	}
}

// An arm64 node bootstraps a cluster, and sends snapshots to two nodes of this machine's architecture. Then nodes 1 and 2
// exchange their architectures twice, each time after a crash. The first time, the data is in the write-ahead log. The
// second time, the other architecture has also written tables.
func TestArm64(t *testing.T) {
	if *arm64Flag == "" {
		t.Skip("make arm64-test runs it") //lacking: a binary for arm64
	}
	if _, err := exec.LookPath(emulator); err != nil {
		t.Fatalf("%v; install it (Debian: apt install qemu-user-static)", err)
	}
	writer := filepath.Join(t.TempDir(), "writer")
	if err := releasetest.Run(t, "go", "build", "-trimpath", "-o", writer, "./testdata/writer").Decode(nil); err != nil {
		t.Fatal(err)
	}
	c, m := &cluster{releasetest.NewCluster(t, today, releasetest.NewNode(t))}, &model{}
	var revisions []shard.Revision
	write := func() {
		if err := <-m.write(t.Context(), c, writer, 40); err != nil {
			t.Fatal(err)
		}
		revisions = append(revisions, m.newest)
	}
	compare := func() {
		for _, at := range revisions {
			m.compare(c, at)
		}
		m.compare(c, 0)
	}

	startOn(c.Nodes[0], true)
	releasetest.Eventually(t, func() error { // with the command line for arm64
		return releasetest.Run(t, emulator, *arm64Flag, "init", "--endpoints", c.EndpointList()).Decode(nil)
	})
	c.awaitLive(1)
	c.MustRun(nil, "settings", "set", "kv.retention", "30d")
	c.MustRun(nil, "shard", "split", "--at", "w04/", "--at", "w08/")
	write()
	c.grow()

	for _, exchanged := range []bool{true, false} {
		for _, node := range []uint64{1, 2} {
			c.leadFrom(node)
			compare()
			write()
		}
		c.CompareReplicas()
		c.stop(syscall.SIGKILL)

		startOn(c.Nodes[0], !exchanged)
		startOn(c.Nodes[1], exchanged)
		c.awaitLive(2)
		compare() // node 3 is down, so the data is that of the stores that have moved
		startOn(c.Nodes[2], false)
		c.awaitHealthy()
	}
	c.CompareReplicas()
	for _, n := range c.Nodes {
		n.Stop()
	}
}
