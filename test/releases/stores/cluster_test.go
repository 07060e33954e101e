//go:build releases

package stores

import (
	"bytes"
	"encoding/json"
	"fmt"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/kiloraft/kiloraft/internal/porttest"
	"github.com/kiloraft/kiloraft/test/internal/subprocess"
	"github.com/kiloraft/kiloraft/test/releases/history"
	"github.com/kiloraft/kiloraft/test/releases/releasetest"
)

// cluster is nodes with the IDs from 1 on.
type cluster struct {
	t         *testing.T
	binary    string // that runs the nodes, and the commands for them
	stores    []string
	addresses []string
	nodes     []*process
}

// found founds a cluster of three nodes with the binary of a release.
func found(t *testing.T, release string) *cluster {
	c := &cluster{t: t, binary: releasetest.Binary(t, release)}
	if release == history.ReleaseF564b88 {
		c.addNode("--initial-shards", "2")
	} else {
		c.addNode()
		releasetest.Eventually(t, func() error { return c.try(nil, "init", "--shards", "2", "--endpoints", c.addresses[0]) })
	}
	c.awaitLive(1)
	// The test must not depend on how full this machine's disk is.
	c.run(nil, "settings", "set", "placement.full_space", "100")
	c.run(nil, "settings", "set", "placement.low_space", "99")
	c.join()
	c.join()
	c.awaitHealthy()
	return c
}

func (c *cluster) addNode(args ...string) {
	c.stores = append(c.stores, filepath.Join(c.t.TempDir(), "store"))
	c.addresses = append(c.addresses, porttest.Reserve(c.t))
	c.nodes = append(c.nodes, nil)
	c.startNode(len(c.nodes)-1, args...)
}

func (c *cluster) join() {
	c.addNode("--join", c.addresses[0])
	c.awaitLive(len(c.nodes))
}

func (c *cluster) startNode(i int, args ...string) {
	c.nodes[i] = startNode(c.t, c.binary, c.stores[i], c.addresses[i], append(args, "--memory", "64MiB")...)
}

// start starts all nodes with a binary, and waits until all replicas have caught up.
func (c *cluster) start(binary string) {
	c.t.Helper()
	c.binary = binary
	for i := range c.nodes {
		c.startNode(i)
	}
	c.awaitHealthy()
}

// stop signals all nodes at once.
func (c *cluster) stop(s syscall.Signal) {
	for _, p := range c.nodes {
		p.signal(s)
	}
	for _, p := range c.nodes {
		p.wait()
	}
}

func (c *cluster) endpoints() string { return strings.Join(c.addresses, ",") }

// try runs a command, and decodes what it prints into result unless that is nil.
func (c *cluster) try(result any, args ...string) error {
	cmd := subprocess.Command(c.t.Context(), c.binary, append(args, "-o", "json")...)
	cmd.Env = append(cmd.Env, "KILORAFT_ENDPOINTS="+c.endpoints(), "KILORAFT_TIMEOUT=60s")
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if result != nil && len(out) > 0 {
		if err := json.Unmarshal(out, result); err != nil {
			return fmt.Errorf("%v prints %q: %w", args, out, err)
		}
	}
	if err != nil {
		return fmt.Errorf("%v: %w\n%s%s", args, err, out, stderr.Bytes())
	}
	return nil
}

func (c *cluster) run(result any, args ...string) {
	c.t.Helper()
	if err := c.try(result, args...); err != nil {
		c.t.Fatal(err)
	}
}

func (c *cluster) awaitLive(nodes int) {
	c.t.Helper()
	releasetest.Eventually(c.t, func() error {
		var status struct {
			Live int `json:"nodes_live"`
		}
		// A cluster that is not healthy has an exit code, and its status all the same.
		if err := c.try(&status, "status"); status.Live != nodes {
			return fmt.Errorf("%d nodes are live, not %d: %v", status.Live, nodes, err)
		}
		return nil
	})
}

func (c *cluster) awaitHealthy() {
	c.t.Helper()
	c.awaitLive(len(c.nodes))
	c.run(nil, "status", "--wait")
}

type shardRow struct {
	ID         int
	Start, End string
	Leader     int
}

func (c *cluster) shards() (rows []shardRow) {
	c.t.Helper()
	c.run(&rows, "shard", "list")
	return rows
}

// layout returns the cluster's ID, its shards and its changed settings.
func (c *cluster) layout() string {
	c.t.Helper()
	var status struct{ Cluster string }
	_ = c.try(&status, "status") // fails while a node is down
	text := "cluster " + status.Cluster
	for _, s := range c.shards() {
		text += fmt.Sprintf("\nshard %d [%s, %s)", s.ID, s.Start, s.End)
	}
	var settings []struct {
		Name  string
		Value any
		Set   bool
	}
	c.run(&settings, "settings", "list")
	for _, s := range settings {
		if s.Set {
			text += fmt.Sprintf("\n%s = %v", s.Name, s.Value)
		}
	}
	return text
}

// leadFrom makes one node serve all shards.
func (c *cluster) leadFrom(node int) {
	c.t.Helper()
	c.run(nil, "placement", "pause")
	for _, s := range c.shards() {
		if s.Leader != node {
			c.run(nil, "shard", "transfer-leader", fmt.Sprint(s.ID), "--to", fmt.Sprint(node))
		}
	}
}
