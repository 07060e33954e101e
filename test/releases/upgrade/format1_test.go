//go:build releases

package upgrade

import (
	"fmt"
	"slices"
	"testing"

	"github.com/kiloraft/kiloraft/test/releases/history"
	"github.com/kiloraft/kiloraft/test/releases/releasetest"
)

// startFormat1Cluster returns a cluster of one node of f564b88, which founds it at its start.
func startFormat1Cluster(t *testing.T) *cluster {
	t.Helper()
	binary := releasetest.Binary(t, history.ReleaseF564b88)
	c := newCluster(t, releasetest.NewNode(t).Start(binary))
	releasetest.Eventually(t, func() error { return c.RunWith(binary, "kv", "put", "key", "value").Decode(nil) })
	return c
}

// startFormat1Voters returns a cluster of f564b88 in which each of three nodes has a voter of every shard.
func startFormat1Voters(t *testing.T) *cluster {
	t.Helper()
	binary, c := releasetest.Binary(t, history.ReleaseF564b88), startFormat1Cluster(t)
	for range 2 {
		c.Nodes = append(c.Nodes, releasetest.NewNode(t, "--join", c.Nodes[0].Address).Start(binary))
	}
	releasetest.Eventually(t, func() error {
		type replica struct{ Role string }
		var shards []struct{ Replicas []replica }
		err := c.RunWith(binary, "shard", "list", "-o", "json").Decode(&shards)
		for _, s := range shards {
			if !slices.Equal(s.Replicas, []replica{{"voter"}, {"voter"}, {"voter"}}) {
				return fmt.Errorf("a shard has the replicas %v", s.Replicas)
			}
		}
		return err
	})
	// A check that passes shows that all have applied that. This release loses a check that meets a transfer of
	// leadership, and waits for it until the timeout.
	check := []string{"debug", "check", "--all", "--timeout", "5s"}
	releasetest.Eventually(t, func() error { return c.RunWith(binary, check...).Decode(nil) })
	return c
}

// TestFormat1NodeConvertedLate converts no node beside one that runs, and one after the others have taken a write.
func TestFormat1NodeConvertedLate(t *testing.T) {
	t.Parallel()
	c := startFormat1Voters(t)
	c.Nodes[0].Stop()
	expectStoreRefused(c.Nodes[0], today, append(bothWaysForward, "format 1", c.Nodes[1].Address)...)
	c.Nodes[1].Stop()
	c.Nodes[2].Stop()

	converted, missed := c.through(c.Nodes[:2]...), c.Nodes[2]
	for _, n := range converted.Nodes {
		n.Start(today)
	}
	for _, n := range converted.Nodes {
		n.AwaitReady()
	}
	converted.MustRun(nil, "kv", "put", "key", "after the conversion")

	missed.Start(today).AwaitReady()
	c.AwaitHealthy()
	c.CompareReplicas()
	releasetest.ExpectText(t, c.through(missed).Run("kv", "get", "key").Stdout, "after the conversion")
}

// TestFormat1ClusterWithoutQuorum follows the advice for a survivor, whose start would wait forever to convert it.
func TestFormat1ClusterWithoutQuorum(t *testing.T) {
	t.Parallel()
	c := startFormat1Voters(t)
	for _, n := range c.Nodes {
		n.Stop()
	}
	survivor := c.Nodes[0]
	recovery := []string{"debug", "recover", "--store", survivor.Store, "--lost", "2", "--lost", "3", "--yes"}
	releasetest.Run(t, today, recovery...).ExpectRefusal(t, "`debug recover` with the binary of Kiloraft 0.1.0")
	if err := releasetest.Run(t, releasetest.Binary(t, history.ReleaseF564b88), recovery...).Decode(nil); err != nil {
		t.Fatal(err)
	}
	survivor.Start(today).AwaitReady()
	releasetest.ExpectText(t, c.through(survivor).Run("kv", "get", "key").Stdout, "value")
}
