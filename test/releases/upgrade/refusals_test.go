//go:build releases

package upgrade

import (
	"fmt"
	"os"
	"testing"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/test/releases/releasetest"
)

func TestStoreOfNewerRelease(t *testing.T) {
	t.Parallel()
	n := found(t, today).nodes[0]
	n.stop()
	next := clusterversion.Newest + 1
	if err := os.WriteFile(n.formatFile(), fmt.Appendf(nil, "kiloraft store, format %d, ready\n", storeFormatOf(next)), 0o600); err != nil {
		t.Fatal(err)
	}
	expectStoreRefused(n, today, fmt.Sprintf("is of cluster version %d", next), "supports cluster versions up to "+clusterversion.Newest.Describe(), "start the newer binary")
}

// expectStoreRefused expects that a binary does not start on the store of a stopped node, and changes no file.
func expectStoreRefused(n *node, binary string, phrases ...string) {
	n.t.Helper()
	before := n.checksum()
	n.start(binary).wait().expectRefusal(n.t, phrases...)
	if n.checksum() != before {
		n.t.Error("the store has changed")
	}
}

// TestNoWayBackAfterFinalization tries every way to bring an old binary or an old store into a finalized cluster.
func TestNoWayBackAfterFinalization(t *testing.T) {
	forEarlierVersions(t, func(t *testing.T, old earlier) {
		c := startCluster(t, old.binary, 3)
		n, others := c.nodes[2], c.through(c.nodes[:2]...)
		n.stop()
		image := *n
		image.store = n.copyStore()
		n.start(today).awaitReady()
		for _, other := range others.nodes {
			other.restart(today)
		}
		c.awaitVersion("upgraded", old.Version)
		c.finalize()
		expectJoinRefused(c, old)

		n.stop()
		// The message is that of the old binary, which names formats.
		expectStoreRefused(n, old.binary, "newer", fmt.Sprint("format ", storeFormatOf(clusterversion.Newest)), fmt.Sprint(storeFormatOf(old.Version)))

		others.mustRun(nil, "kv", "put", "key", "after the image")
		expectOldBinaryIsolated(others, &image, old)
		image.start(today).wait().expectRefusal(t, fmt.Sprint("store is at cluster version ", uint32(old.Version)),
			fmt.Sprint("finalized at version ", uint32(clusterversion.Newest)), "start the node with an empty store and --join")
		if got := image.storeFormat(); got != storeFormatOf(old.Version) {
			t.Errorf("the image was raised to format %d", got)
		}

		// The image has not taken the place of the node.
		n.start(today).awaitReady()
		c.awaitVersion("finalized", clusterversion.Newest)
		c.awaitHealthy()
		c.compareReplicas()
		expectText(t, c.through(n).run("kv", "get", "key").stdout, "after the image")
	})
}

// expectOldBinaryIsolated starts an old binary on an image from before the finalization. It must end. The binary
// of version 1 cannot know that. It must log why it is refused, and take no part in the cluster.
func expectOldBinaryIsolated(others *cluster, image *node, old earlier) {
	t := others.t
	t.Helper()
	if old.Version > clusterversion.V1 {
		image.start(old.binary).wait().expectRefusal(t, "supports cluster versions up to "+old.Version.Describe(), fmt.Sprint("finalized at version ", uint32(clusterversion.Newest)))
		return
	}
	image.start(old.binary).awaitLog(tooOld(old)...)
	releasetest.Eventually(t, func() error {
		return lacks(others.run("status", "-o", "json").stdout, append(tooOld(old), "node 3 is refused")...)
	})
	others.mustRun(nil, "kv", "put", "other key", "beside the image")
	if _, err := image.get("/readyz"); err == nil {
		t.Error("the node on the image says that it is ready")
	}
	image.kill()
}

// tooOld returns the phrases that refuse a node of an old binary: both versions, and the next step.
func tooOld(old earlier) []string {
	return []string{"supports cluster versions up to " + old.Version.Describe(), "finalized at version " + clusterversion.Newest.Describe(),
		fmt.Sprint("start the node with a binary that supports version ", uint32(clusterversion.Newest))}
}

// expectJoinRefused expects that an old binary cannot join a finalized cluster, and leaves no trace in it.
func expectJoinRefused(c *cluster, old earlier) {
	c.t.Helper()
	newNode(c.t, "--join", c.endpoints()).start(old.binary).wait().expectRefusal(c.t, tooOld(old)...)
	c.awaitVersion("finalized", clusterversion.Newest) // with no further node
}
