//go:build releases

package upgrade

import (
	"fmt"
	"testing"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/test/releases/releasetest"
)

// cluster is nodes on loopback addresses. Its methods use the command line of Binary, at first today's.
type cluster struct{ *releasetest.Cluster }

type node = releasetest.Node

func newCluster(t *testing.T, nodes ...*node) *cluster {
	return &cluster{releasetest.NewCluster(t, today, nodes...)}
}

// found returns a cluster of one node, which the command line of the same binary has initialized.
func found(t *testing.T, binary string, initFlags ...string) *cluster {
	t.Helper()
	c := newCluster(t, releasetest.NewNode(t).Start(binary))
	c.MustRunWith(binary, nil, append([]string{"init"}, initFlags...)...)
	c.Nodes[0].AwaitReady()
	return c
}

// startCluster returns a healthy cluster whose nodes run one binary. nodes[i] has the ID i+1.
func startCluster(t *testing.T, binary string, nodes int) *cluster {
	t.Helper()
	return found(t, binary).grow(binary, nodes)
}

// startOldCluster is startCluster for a binary that today's command line refuses.
func startOldCluster(t *testing.T, binary string, nodes int, initFlags ...string) *cluster {
	t.Helper()
	c := found(t, binary, initFlags...)
	c.Binary = binary
	return c.grow(binary, nodes)
}

func (c *cluster) grow(binary string, nodes int) *cluster {
	c.T.Helper()
	for range nodes - 1 {
		c.join(binary)
	}
	c.AwaitHealthy()
	return c
}

// join adds a node, and waits until it has its ID.
func (c *cluster) join(binary string) *node {
	c.T.Helper()
	n := releasetest.NewNode(c.T, "--join", c.EndpointList()).Start(binary)
	c.Nodes = append(c.Nodes, n)
	n.AwaitReady()
	return n
}

// through returns the cluster as a caller sees it who knows only some nodes.
func (c *cluster) through(nodes ...*node) *cluster {
	return &cluster{releasetest.NewCluster(c.T, c.Binary, nodes...)}
}

// client returns today's client.
func (c *cluster) client() *client.Client {
	c.T.Helper()
	opened, err := client.Open(c.T.Context(), client.Options{Endpoints: c.Endpoints(), DialTimeout: releasetest.Patience, Timeout: releasetest.Patience})
	if err != nil {
		c.T.Fatal(err)
	}
	c.T.Cleanup(func() { _ = opened.Close() })
	return opened
}

// upgradeStatus is the JSON document of `upgrade status`.
type upgradeStatus struct {
	Phase           string
	Minimum, Active clusterversion.Version
	Nodes           []struct {
		Live                    bool
		Newest, Minimum, Active clusterversion.Version
	}
}

// awaitVersion waits until the upgrade is in a phase, and all nodes report a version as their minimum and as active.
func (c *cluster) awaitVersion(phase string, version clusterversion.Version) {
	c.T.Helper()
	releasetest.Eventually(c.T, func() error {
		var s upgradeStatus
		if err := c.Run("upgrade", "status", "-o", "json").Decode(&s); err != nil {
			return err
		}
		if s.Minimum > version {
			c.T.Fatalf("the cluster is beyond version %d: %+v", version, s)
		}
		reached := s.Phase == phase && len(s.Nodes) == len(c.Nodes)
		for _, n := range s.Nodes {
			reached = reached && n.Live && n.Minimum == version && n.Active == version
		}
		if !reached {
			return fmt.Errorf("want %d nodes, %s at version %d, got %+v", len(c.Nodes), phase, version, s)
		}
		return nil
	})
}

// finalize finalizes the upgrade of a cluster whose nodes all run today's binary.
func (c *cluster) finalize() {
	c.T.Helper()
	c.MustRun(nil, "upgrade", "finalize")
	c.awaitVersion("finalized", clusterversion.Newest)
}

// storeFormatOf returns the number in the format file of a store at a cluster version.
func storeFormatOf(v clusterversion.Version) int { return 3 + int(v) }
