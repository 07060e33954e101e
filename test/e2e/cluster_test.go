package e2e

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
	"github.com/kiloraft/kiloraft/test/internal/localcluster"
)

// cluster is a cluster of processes whose stores are in one temporary folder.
type cluster struct {
	localcluster.Cluster[*process]
	t    *testing.T
	auth []string // flags with the certificate of mustRun and waitHealthy; nil: plaintext
	// adminAuth are flags with the certificate of an administrator; nil: plaintext.
	adminAuth []string
}

// newCluster returns a cluster without nodes, which is stopped at the end of the test.
func newCluster(t *testing.T) *cluster {
	c := &cluster{t: t}
	c.Binary, c.Dir = binaryPath, t.TempDir()
	t.Cleanup(c.stop)
	return c
}

// startCluster starts a plaintext cluster whose nodes have more flags.
func startCluster(t *testing.T, nodes, shards int, flags ...string) *cluster {
	t.Helper()
	c := newCluster(t)
	c.startNodes(nodes, shards, func(int) []string { return append(flags, "--insecure") })
	return c
}

// startNodes starts nodes and waits until their cluster is healthy. flags returns more flags for a node, by its number.
func (c *cluster) startNodes(count, shards int, flags func(node int) []string) {
	c.t.Helper()
	for i := range count {
		c.addNode(flags(i + 1)...).start()
	}
	args := []string{"init", "--endpoints", c.Nodes[0].Address, "--shards", fmt.Sprint(shards), "--timeout", "30s"}
	if o := run(c.t, "", append(args, c.adminAuth...)...); o.Code != 0 {
		c.t.Fatalf("kiloraft init: exit code %d: %s", o.Code, o.Stderr)
	}
	c.waitHealthy()
}

// addNode adds a node that is not started. The cluster is created on the first node, and the others
// join it.
func (c *cluster) addNode(flags ...string) *process {
	number := len(c.Nodes) + 1
	if number > 1 {
		flags = slices.Concat(flags, []string{"--join", c.Nodes[0].Address})
	}
	p := newProcess(c.t, fmt.Sprint("node ", number), filepath.Join(c.Dir, fmt.Sprint("store", number)), freePorts(c.t, 2), flags...)
	c.Nodes = append(c.Nodes, p)
	return p
}

func (c *cluster) stop() {
	c.Close()
	if c.t.Failed() {
		for _, p := range c.Nodes {
			c.t.Logf("last lines of %s:\n%s", p.name, p.Tail(30))
		}
	}
}

// signalAll sends a signal to one node after the other, and waits until each has exited.
func (c *cluster) signalAll(sig syscall.Signal) {
	c.t.Helper()
	for _, p := range c.Nodes {
		p.signal(sig)
	}
}

func (c *cluster) startAll() {
	c.t.Helper()
	for _, p := range c.Nodes {
		p.start()
	}
}

// client returns a client that is closed with the test.
func (c *cluster) client() *client.Client { return c.clientWith(client.Options{}) }

// clientWith returns a client with options, to which it adds the endpoints.
func (c *cluster) clientWith(options client.Options) *client.Client {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	options.Endpoints = c.Endpoints()
	cl, err := client.Open(ctx, options)
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() { _ = cl.Close() })
	return cl
}

// waitHealthy waits until all nodes are live and every shard has its voters.
func (c *cluster) waitHealthy() {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), 2*time.Minute)
	defer cancel()
	if err := c.AwaitHealthy(ctx, c.auth...); err != nil {
		c.t.Fatal(err)
	}
}

// waitFor polls until a condition is true. If that takes longer than timeout, the test fails.
func (c *cluster) waitFor(timeout time.Duration, what string, condition func() bool) {
	c.t.Helper()
	for deadline := time.Now().Add(timeout); !condition(); time.Sleep(100 * time.Millisecond) {
		if time.Now().After(deadline) {
			shards, status := c.run(append([]string{"shard", "list"}, c.auth...)...), c.run(append([]string{"status"}, c.auth...)...)
			c.t.Fatalf("not within %v: %s\n%s\n%s", timeout, what, shards.Stdout, status.Stdout)
		}
	}
}

func lacksThreeVoters(s localcluster.Shard) bool { return !s.HasVoters(3) }

func (c *cluster) shardList() (all []localcluster.Shard) {
	c.t.Helper()
	c.mustRun(&all, "shard", "list")
	return all
}

// slowDownSnapshots returns when all nodes, which must be running, send snapshots at 1 MiB per second.
func (c *cluster) slowDownSnapshots() {
	c.t.Helper()
	c.mustRun(nil, "settings", "set", "snapshot.rate", "1MiB")
	for _, p := range c.Nodes {
		p.waitLog("name=snapshot.rate value=1MiB")
	}
}

// stopRebalancing returns when placement moves no replica any more. A move that has begun when the setting
// changes is completed.
func (c *cluster) stopRebalancing() {
	c.t.Helper()
	c.mustRun(nil, "settings", "set", "placement.rebalance", "false")
	var before string
	c.waitFor(30*time.Second, "no replica moves", func() bool {
		var now strings.Builder
		for _, s := range c.shardList() {
			fmt.Fprintln(&now, s.Nodes())
		}
		still := now.String() == before
		before = now.String()
		time.Sleep(time.Second)
		return still
	})
}

func (c *cluster) nodeList() (all []localcluster.Member) {
	c.t.Helper()
	c.mustRun(&all, "node", "list")
	return all
}

// node returns a node by its ID, or the zero value if it is not listed.
func (c *cluster) node(id uint64) localcluster.Member {
	for _, n := range c.nodeList() {
		if n.ID == id {
			return n
		}
	}
	return localcluster.Member{}
}

// nodeID returns the ID of a live node. IDs are allocated in the order in which nodes join,
// which is not the order in which they start.
func (c *cluster) nodeID(p *process) uint64 {
	c.t.Helper()
	for _, n := range c.nodeList() {
		if n.Live && n.Address == p.Address {
			return n.ID
		}
	}
	c.t.Fatalf("%s is not listed as live", p.name)
	return 0
}

// leaderProcess returns the process of a shard's leader, or nil if none is known.
func (c *cluster) leaderProcess(s localcluster.Shard) *process {
	c.t.Helper()
	leader := c.node(s.Leader)
	for _, p := range c.Nodes {
		if leader.Live && leader.Address == p.Address {
			return p
		}
	}
	return nil
}

// testKey returns the i-th of some keys that are spread over the shards.
func testKey(i int) string { return fmt.Sprintf("%c-%d", byte(i*4+3), i) }

func testValue(i int) string { return fmt.Sprintf("value-%d", i) }

// putKeys writes the first testKeys, each in a command of its own.
func (c *cluster) putKeys(count int) {
	c.t.Helper()
	for i := range count {
		c.mustRun(nil, "kv", "put", testKey(i), testValue(i))
	}
}

// mustHaveKeys reads what putKeys has written.
func (c *cluster) mustHaveKeys(count int) {
	c.t.Helper()
	for i := range count {
		c.mustGet(testKey(i), testValue(i))
	}
}

func (c *cluster) mustGet(key, want string) {
	c.t.Helper()
	var kv struct{ Value string }
	if c.mustRun(&kv, "kv", "get", key, "--timeout", "30s"); kv.Value != want {
		c.t.Errorf("%s: %q, want %q", key, kv.Value, want)
	}
}

// waitReplicated waits until all three replicas have applied what putKeys has written.
func (c *cluster) waitReplicated(count int) {
	c.t.Helper()
	for i := range count {
		c.waitFor(time.Minute, "every replica has "+testKey(i), func() bool {
			var r struct {
				Replicas []struct{ Versions []struct{} }
			}
			c.mustRun(&r, "debug", "key", testKey(i))
			for _, p := range r.Replicas {
				if len(p.Versions) == 0 {
					return false
				}
			}
			return len(r.Replicas) == 3
		})
	}
}
