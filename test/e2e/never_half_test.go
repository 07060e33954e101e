package e2e

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/test/internal/localcluster"
	"github.com/kiloraft/kiloraft/test/internal/subprocess"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// deletedKeys is more than one command deletes. They lie in the shards that begin at "d/" and at deletedBorder.
const deletedKeys, deletedBorder = 2000, "d/1000"

// deletedValue makes these two shards together larger than the smallest split.size.
var deletedValue = strings.Repeat("v", 100)

// TestMergesAndDeletesAreNeverHalf asks for merges and large deletes that cannot succeed, or not at once. Each is refused
// with its reason, or completes.
func TestMergesAndDeletesAreNeverHalf(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	c := startCluster(t, 3, 1)
	c.mustRun(nil, "placement", "pause")
	c.mustRun(nil, "shard", "split", "--at", "d/", "--at", deletedBorder, "--at", "e", "--at", "f", "--at", "g", "--at", "h")
	c.addNode("--insecure").start()
	c.fillDeletedKeys()

	expectFailure(t, c.run("shard", "merge", "--at", "d/0500"), 1, "d/0500", "boundary")

	c.mustRun(nil, "settings", "set", "split.size", "64KiB")
	c.waitFor(time.Minute, "the shards are too large together", func() bool {
		return checkFailure(c.run("shard", "merge", "--at", deletedBorder, "--dry-run"), 1, "split.size") == nil
	})
	expectFailure(t, c.run("shard", "merge", "--at", deletedBorder), 1, "split.size")
	c.mustRun(nil, "settings", "set", "split.size", "256MiB")

	c.raceMerges(nil, "f", "f", "g")
	c.waitHealthy()
	c.raceMerges(c.moveToFourthNode("h"), "h")

	c.killCallerOfDelete()
	c.deleteWithoutMajority()
}

func (c *cluster) fillDeletedKeys() {
	c.t.Helper()
	pairs := make([]client.KeyValue, deletedKeys)
	for i := range pairs {
		pairs[i] = client.KeyValue{Key: fmt.Appendf(nil, "d/%04d", i), Value: []byte(deletedValue)}
	}
	if _, errs := c.client().MultiPut(c.t.Context(), pairs); errs != nil {
		c.t.Fatal(errs)
	}
}

// countDeletedKeys fails the test unless it finds all of them or none.
func (c *cluster) countDeletedKeys() int64 {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), time.Minute)
	defer cancel()
	n, err := c.client().Count(ctx, []byte("d/"), []byte("d0"), 0)
	if err != nil || n != 0 && n != deletedKeys {
		c.t.Fatalf("%d of %d keys are left: %v", n, deletedKeys, err)
	}
	return n
}

// moveToFourthNode returns the command that moves the first node's replica of a key's shard to the fourth.
func (c *cluster) moveToFourthNode(key string) []string {
	var s localcluster.Shard
	c.mustRun(&s, "shard", "show", "--key", key)
	return []string{"shard", "move", fmt.Sprint(s.ID), "--from", fmt.Sprint(c.nodeID(c.Nodes[0])), "--to", fmt.Sprint(c.nodeID(c.Nodes[3]))}
}

// raceMerges runs merges at the same time, and another command unless that is nil. A border is gone if and only if a merge at it
// has succeeded.
func (c *cluster) raceMerges(other []string, borders ...string) {
	c.t.Helper()
	outputs := make([]output, len(borders))
	var commands sync.WaitGroup
	if other != nil {
		commands.Go(func() { c.run(other...) })
	}
	for i, border := range borders {
		commands.Go(func() { outputs[i] = c.run("shard", "merge", "--at", border) })
	}
	commands.Wait()
	merged := map[string]bool{}
	for i, o := range outputs {
		c.t.Logf("a merge at %s: %s", borders[i], strings.TrimSpace(o.Stdout+o.Stderr))
		if merged[borders[i]] = merged[borders[i]] || o.Code == 0; o.Code != 0 {
			expectFailure(c.t, o, 1, "shard")
		}
	}
	var shards []struct{ Start string }
	c.mustRun(&shards, "shard", "list")
	for border, gone := range merged {
		if slices.Contains(shards, struct{ Start string }{border}) == gone {
			c.t.Errorf("a merge at %s has succeeded: %t; the shards are %v", border, gone, shards)
		}
	}
}

// killCallerOfDelete kills `kv del-range` as soon as a node has begun its transaction, or it has ended.
func (c *cluster) killCallerOfDelete() {
	transactions := func() (n float64) {
		for _, p := range c.Nodes {
			n += p.metric("kiloraft_parts_held") + p.metric("kiloraft_keys_swept_total")
		}
		return n
	}
	before := transactions()
	caller := subprocess.StartInTest(c.t, subprocess.Command(c.t.Context(), binaryPath, "kv", "del-range", "--prefix", "d/", "--endpoints", c.EndpointList()))
	for caller.Running() && transactions() == before {
	}
	caller.Kill()
	if c.countDeletedKeys() > 0 { // the delete may still be on its way
		c.mustRun(nil, "kv", "del-range", "--prefix", "d/")
	}
	c.fillDeletedKeys()
}

// deleteWithoutMajority stops two nodes, which are a majority only of the second shard with keys to delete.
func (c *cluster) deleteWithoutMajority() {
	c.mustRun(nil, c.moveToFourthNode(deletedBorder)...)
	stopped := c.Nodes[2:]
	stopped[0].signal(syscall.SIGTERM)
	expectFailure(c.t, c.run("shard", "merge", "--at", "d/"), 1, "a merge needs every replica")
	stopped[1].Kill()

	expectFailure(c.t, c.run("kv", "del-range", "--prefix", "d/", "--timeout", "500ms"), 1)
	c.mustGet("d/0000", deletedValue)
	for _, p := range stopped {
		p.start()
	}
	c.countDeletedKeys()
}
