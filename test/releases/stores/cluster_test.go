//go:build releases

package stores

import (
	"fmt"
	"syscall"
	"testing"

	"github.com/kiloraft/kiloraft/test/internal/localcluster"
	"github.com/kiloraft/kiloraft/test/kit/porttest"
	"github.com/kiloraft/kiloraft/test/releases/history"
	"github.com/kiloraft/kiloraft/test/releases/releasetest"
)

// cluster is nodes with the IDs from 1 on. One binary runs the nodes, and the commands for them.
type cluster struct{ *releasetest.Cluster }

// newCluster returns a cluster of one node that is not started.
func newCluster(t *testing.T, release string) *cluster {
	return &cluster{releasetest.NewCluster(t, releasetest.Binary(t, release), releasetest.NewNode(t))}
}

// startNode starts a binary on a store, with the default memory.
func startNode(t *testing.T, binary, store string) *releasetest.Process {
	t.Helper()
	n := &releasetest.Node{Node: localcluster.Node{Store: store, Address: porttest.Reserve(t)}, T: t}
	return n.Start(binary).Process()
}

// found founds a cluster of three nodes with the binary of a release.
func found(t *testing.T, release string) *cluster {
	c := newCluster(t, release)
	if release == history.ReleaseF564b88 {
		c.Nodes[0].Start(c.Binary, "--initial-shards", "2")
	} else {
		c.Nodes[0].Start(c.Binary)
		releasetest.Eventually(t, func() error { return c.Run("init", "--shards", "2").Decode(nil) })
	}
	c.grow()
	return c
}

// grow adds two nodes to the first one.
func (c *cluster) grow() {
	c.awaitLive(1)
	// The test must not depend on how full this machine's disk is.
	c.MustRun(nil, "settings", "set", "placement.full_space", "100")
	c.MustRun(nil, "settings", "set", "placement.low_space", "99")
	c.join()
	c.join()
	c.awaitHealthy()
}

func (c *cluster) join() {
	c.Nodes = append(c.Nodes, releasetest.NewNode(c.T).Start(c.Binary, "--join", c.Nodes[0].Address))
	c.awaitLive(len(c.Nodes))
}

// start starts all nodes with a binary, and waits until all replicas have caught up.
func (c *cluster) start(binary string) {
	c.T.Helper()
	c.Binary = binary
	for _, n := range c.Nodes {
		n.Start(binary)
	}
	c.awaitHealthy()
}

// stop signals all nodes at once. Unlike Stop, it fails the test with the goroutines of a node that does not end.
func (c *cluster) stop(s syscall.Signal) {
	for _, n := range c.Nodes {
		_ = n.Process().Signal(s) // it may have ended
	}
	for _, n := range c.Nodes {
		n.Process().Wait()
	}
}

func (c *cluster) awaitLive(nodes int) {
	c.T.Helper()
	releasetest.Eventually(c.T, func() error {
		var status struct {
			Live int `json:"nodes_live"`
		}
		// A cluster that is not healthy has an exit code, and its status all the same.
		if err := c.Run("status", "-o", "json").Decode(&status); status.Live != nodes {
			return fmt.Errorf("%d nodes are live, not %d: %v", status.Live, nodes, err)
		}
		return nil
	})
}

func (c *cluster) awaitHealthy() {
	c.T.Helper()
	c.awaitLive(len(c.Nodes))
	c.MustRun(nil, "status", "--wait")
}

func (c *cluster) shards() (rows []localcluster.Shard) {
	c.T.Helper()
	c.MustRun(&rows, "shard", "list")
	return rows
}

// layout returns the cluster's ID, its shards and its changed settings.
func (c *cluster) layout() string {
	c.T.Helper()
	var status struct{ Cluster string }
	_ = c.Run("status", "-o", "json").Decode(&status) // fails while a node is down
	text := "cluster " + status.Cluster
	for _, s := range c.shards() {
		text += fmt.Sprintf("\nshard %d [%s, %s)", s.ID, s.Start, s.End)
	}
	var settings []struct {
		Name  string
		Value any
		Set   bool
	}
	c.MustRun(&settings, "settings", "list")
	for _, s := range settings {
		if s.Set {
			text += fmt.Sprintf("\n%s = %v", s.Name, s.Value)
		}
	}
	return text
}

// leadFrom makes one node serve all shards.
func (c *cluster) leadFrom(node uint64) {
	c.T.Helper()
	c.MustRun(nil, "placement", "pause")
	for _, s := range c.shards() {
		if s.Leader != node {
			c.MustRun(nil, "shard", "transfer-leader", fmt.Sprint(s.ID), "--to", fmt.Sprint(node))
		}
	}
}
