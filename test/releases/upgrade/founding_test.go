//go:build releases

package upgrade

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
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
				c := &cluster{t: t, nodes: []*node{newNode(t), newNode(t), newNode(t)}}
				slices.SortFunc(c.nodes, func(a, b *node) int { return strings.Compare(a.address, b.address) })
				for i, n := range c.nodes {
					n.flags = []string{"--join", c.endpoints()}
					n.start(binaries[i])
				}
				for _, n := range c.nodes {
					n.awaitReady()
				}
				c.awaitVersion("mixed", old.Version)
				c.expectStoresAt(old.Version)
				c.mustRun(nil, "kv", "put", "key", "value")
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
		c := &cluster{t: t, nodes: []*node{newNode(t).start(old.binary)}}
		c.run("init", "--cluster-version", fmt.Sprint(uint32(clusterversion.Newest))).expectRefusal(t,
			fmt.Sprintf("it is %d", clusterversion.Newest), "supports cluster versions up to "+old.Version.Describe(), "start it with a newer binary")
		c.mustRun(nil, "init") // it would fail if the node had a cluster
		c.awaitVersion("finalized", old.Version)
	})
}

func (c *cluster) expectStoresAt(v clusterversion.Version) {
	c.t.Helper()
	for _, n := range c.nodes {
		if got := n.storeFormat(); got != storeFormatOf(v) {
			c.t.Errorf("the store of the node at %s has format %d, want %d", n.address, got, storeFormatOf(v))
		}
	}
}
