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
	n := found(t, today).Nodes[0]
	n.Stop()
	next := clusterversion.Newest + 1
	if err := os.WriteFile(formatFile(n), fmt.Appendf(nil, "kiloraft store, format %d, ready\n", storeFormatOf(next)), 0o600); err != nil {
		t.Fatal(err)
	}
	expectStoreRefused(n, today, fmt.Sprintf("is of cluster version %d", next), "supports cluster versions up to "+clusterversion.Newest.Describe(), "start the newer binary")
}

// expectStoreRefused expects that a binary does not start on the store of a stopped node, and changes no file.
func expectStoreRefused(n *node, binary string, phrases ...string) {
	n.T.Helper()
	before := checksum(n)
	n.Start(binary).Process().Wait().ExpectRefusal(n.T, phrases...)
	if checksum(n) != before {
		n.T.Error("the store has changed")
	}
}

// TestNoWayBackAfterFinalization tries every way to bring an old binary or an old store into a finalized cluster.
func TestNoWayBackAfterFinalization(t *testing.T) {
	forEarlierVersions(t, func(t *testing.T, old earlier) {
		c := startCluster(t, old.binary, 3)
		n, others := c.Nodes[2], c.through(c.Nodes[:2]...)
		n.Stop()
		image := releasetest.NewNode(t)
		image.Store, image.Address, image.Flags = copyStore(n), n.Address, n.Flags
		n.Start(today).AwaitReady()
		for _, other := range others.Nodes {
			other.Restart(today)
		}
		c.awaitVersion("upgraded", old.Version)
		c.finalize()
		expectJoinRefused(c, old)

		n.Stop()
		supported := "supports cluster versions up to " + old.Version.Describe()
		expectStoreRefused(n, old.binary, "newer", fmt.Sprint("format ", storeFormatOf(clusterversion.Newest)), supported)

		others.MustRun(nil, "kv", "put", "key", "after the image")
		image.Start(old.binary).Process().Wait().ExpectRefusal(t, supported, fmt.Sprint("finalized at version ", uint32(clusterversion.Newest)))
		image.Start(today).Process().Wait().ExpectRefusal(t, fmt.Sprint("store is at cluster version ", uint32(old.Version)),
			fmt.Sprint("finalized at version ", uint32(clusterversion.Newest)), "start the node with an empty store and --join")
		if got := storeFormat(image); got != storeFormatOf(old.Version) {
			t.Errorf("the image was raised to format %d", got)
		}

		// The image has not taken the place of the node.
		n.Start(today).AwaitReady()
		c.awaitVersion("finalized", clusterversion.Newest)
		c.AwaitHealthy()
		c.CompareReplicas()
		releasetest.ExpectText(t, c.through(n).Run("kv", "get", "key").Stdout, "after the image")
	})
}

// tooOld returns the phrases that refuse a node of an old binary: both versions, and the next step.
func tooOld(old earlier) []string {
	return []string{"supports cluster versions up to " + old.Version.Describe(), "finalized at version " + clusterversion.Newest.Describe(),
		fmt.Sprint("start the node with a binary that supports version ", uint32(clusterversion.Newest))}
}

// expectJoinRefused expects that an old binary cannot join a finalized cluster, and leaves no trace in it.
func expectJoinRefused(c *cluster, old earlier) {
	c.T.Helper()
	releasetest.NewNode(c.T, "--join", c.EndpointList()).Start(old.binary).Process().Wait().ExpectRefusal(c.T, tooOld(old)...)
	c.awaitVersion("finalized", clusterversion.Newest) // with no further node
}
