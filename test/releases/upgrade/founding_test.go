//go:build releases

package upgrade

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/test/releases/releasetest"
)

// TestMixedFounders starts three empty nodes with one --join list. The one with the lowest address founds the cluster,
// which must be at the version of the oldest binary.
func TestMixedFounders(t *testing.T) {
	forEarlierVersions(t, func(t *testing.T, old earlier) {
		for name, binaries := range map[string][]string{
			"a new node founds":  {today, today, old.binary},
			"an old node founds": {old.binary, today, today},
		} {
			t.Run(name, func(t *testing.T) {
				c := newCluster(t, releasetest.NewNode(t), releasetest.NewNode(t), releasetest.NewNode(t))
				slices.SortFunc(c.Nodes, func(a, b *node) int { return strings.Compare(a.Address, b.Address) })
				for i, n := range c.Nodes {
					n.Start(binaries[i], "--join", c.EndpointList())
				}
				for _, n := range c.Nodes {
					n.AwaitReady()
				}
				c.awaitVersion("mixed", old.Version)
				c.expectStoresAt(old.Version)
				c.MustRun(nil, "kv", "put", "key", "value")
			})
		}
	})
}

// TestNewClusterRefusesOldNode founds a cluster without --cluster-version. It is finalized from its start.
func TestNewClusterRefusesOldNode(t *testing.T) {
	forEarlierVersions(t, func(t *testing.T, old earlier) {
		c := found(t, today)
		c.awaitVersion("finalized", clusterversion.Newest)
		expectJoinRefused(c, old)
	})
}

func TestOldNodeCannotFoundNewestVersion(t *testing.T) {
	forEarlierVersions(t, func(t *testing.T, old earlier) {
		c := newCluster(t, releasetest.NewNode(t).Start(old.binary))
		c.Run("init", "--cluster-version", fmt.Sprint(uint32(clusterversion.Newest))).ExpectRefusal(t,
			fmt.Sprintf("got %d", clusterversion.Newest), "supports cluster versions up to "+old.Version.Describe(), "start it with a newer binary")
		c.MustRun(nil, "init") // it would fail if the node had a cluster
		c.awaitVersion("finalized", old.Version)
	})
}

func (c *cluster) expectStoresAt(v clusterversion.Version) {
	c.T.Helper()
	for _, n := range c.Nodes {
		if got := storeFormat(n); got != storeFormatOf(v) {
			c.T.Errorf("the store of the node at %s has format %d, want %d", n.Address, got, storeFormatOf(v))
		}
	}
}
