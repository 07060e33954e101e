package e2e

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/test/internal/localcluster"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// TestRecoverLostMajority kills two of three nodes for good. The store of the third one is
// recovered, and the node serves all its keys. New nodes join and get replicas. One of the lost
// nodes returns with its old store, and removes the replicas in it.
func TestRecoverLostMajority(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	c := startCluster(t, 3, 4)
	const keys = 60
	c.putKeys(keys)
	c.waitReplicated(keys)
	var ids []string
	for _, p := range c.Nodes {
		ids = append(ids, fmt.Sprint(c.nodeID(p)))
	}
	first, second, survivor := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	survivor.signal(syscall.SIGTERM)
	c.Nodes = c.Nodes[:2]
	c.mustRun(nil, "kv", "put", "newer", "than the survivor", "--timeout", "1m")
	first.Kill()
	second.Kill()
	survivor.start()
	c.Nodes = []*process{first, second, survivor}
	oldStore := second.Store + ".old"
	if err := os.Rename(second.Store, oldStore); err != nil {
		t.Fatal(err)
	}
	if err := os.RemoveAll(first.Store); err != nil {
		t.Fatal(err)
	}
	debugRecover := func(args ...string) output {
		return c.run(append([]string{"debug", "recover", "--store", survivor.Store}, args...)...)
	}
	lost := []string{"--lost", ids[0], "--lost", ids[1]}
	lostAnd := func(args ...string) []string { return append(slices.Clone(lost), args...) }
	c.waitFor(time.Minute, "the survivor has its store open", func() bool {
		_, err := survivor.Metric("kiloraft_entries_total") // debug recover would compete for the store's lock
		return err == nil
	})
	expectFailure(t, debugRecover(lostAnd("--yes")...), 1, "in use by another process", "stop the node")
	survivor.signal(syscall.SIGTERM)

	expectFailure(t, debugRecover("--yes"), 2, "--lost")
	expectFailure(t, debugRecover("--lost", ids[0], "--yes"), 1, "nothing was done", "has lost quorum")
	expectFailure(t, debugRecover("--lost", ids[0], "--shard", "2", "--yes"), 1, "nothing was done", "shard 2 may still have quorum")
	expectFailure(t, debugRecover(lostAnd("--lost", ids[2], "--yes")...), 1, "the node whose store this is")
	expectFailure(t, debugRecover(lostAnd("--shard", "99", "--yes")...), 1, "no replica of shard 99")
	expectFailure(t, debugRecover(lost...), 1, "nothing was done: it was not confirmed") // stdin is empty
	missing := filepath.Join(c.Dir, "missing")
	expectFailure(t, c.run("debug", "recover", "--store", missing, "--lost", "1"), 1, "missing")
	if _, err := os.Stat(missing); err == nil {
		t.Error("a store was created")
	}

	// A lost node must not answer at its address. A listener that says nothing may be the lost
	// node. A node of another cluster is not.
	silent, err := net.Listen("tcp", first.Address)
	if err != nil {
		t.Fatal(err)
	}
	expectFailure(t, debugRecover(lostAnd("--yes")...), 1, "nothing was done", fmt.Sprintf("a process at %s, where node %s was", first.Address, ids[0]))
	_ = silent.Close()
	other := newProcess(t, "another cluster", filepath.Join(c.Dir, "other"), []string{second.Address, freePorts(t, 1)[0]}, "--insecure")
	other.start()
	t.Cleanup(other.Kill)
	c.waitFor(time.Minute, "the other cluster serves", func() bool { return run(t, "", "init", "--endpoints", other.Address).Code == 0 })

	var plans []struct {
		Shard, Replica uint64
		Lost           []struct{ Node uint64 }
		Recovered      bool
		LastIndex      uint64 `json:"last_index"`
		Applied        uint64 `json:"applied_index"`
	}
	mustRecover := func(args ...string) {
		t.Helper()
		o := debugRecover(lostAnd(append(args, "-o", "json")...)...)
		if o.Code != 0 {
			t.Fatalf("%+v", o)
		}
		decodeJSON(t, o.Stdout, &plans)
		if len(plans) != 5 || len(plans[0].Lost) != 2 || plans[0].LastIndex < plans[0].Applied || !strings.Contains(o.Stderr, "MAYBE UNCOMMITTED") {
			t.Fatalf("%+v", o)
		}
		if strings.Contains(o.Stderr, "dry run: nothing was changed") != slices.Contains(args, "--dry-run") {
			t.Errorf("%v: %s", args, o.Stderr)
		}
	}
	mustRecover("--dry-run")
	other.Kill()
	if plans[0].Recovered {
		t.Error("--dry-run has recovered a shard")
	}
	expectFailure(t, debugRecover(lostAnd("--yes")...), 1, "nothing was done", "running at a new address", "--destroyed")
	mustRecover("--yes", "--destroyed")
	if !plans[4].Recovered {
		t.Error("--yes has recovered nothing")
	}
	expectFailure(t, debugRecover(lostAnd("--yes")...), 1, "nothing was done") // the shards have a majority now

	survivor.start()
	c.Nodes = []*process{survivor}
	c.mustHaveKeys(keys)
	c.mustRun(nil, "kv", "put", "after", "recovery")

	// It returns with a key, so the copy that it sets aside is encrypted.
	keyFile := filepath.Join(c.Dir, "store.key")
	if err := os.WriteFile(keyFile, []byte(strings.Repeat("5a", 32)+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	returned := newProcess(t, "node 2 with its old store", oldStore, []string{freePorts(t, 1)[0], ""}, "--insecure",
		"--join", survivor.Address, "--store-key-file", keyFile)
	returned.start()
	t.Cleanup(returned.Kill)
	c.waitFor(time.Minute, "the returned node has removed its old replicas", func() bool {
		return strings.Count(readFile(t, returned.LogFile), "a replica was removed") >= 5
	})
	c.Nodes = append(c.Nodes, returned)

	// What the recovery had given up is written back.
	expectFailure(t, c.run("kv", "get", "newer"), 3)
	copies := filepath.Join(oldStore, "set-aside")
	expectFailure(t, c.run("start", "--insecure", "--store", filepath.Join(copies, "1"), "--store-key-file", keyFile,
		"--listen", freePorts(t, 1)[0], "--http", ""), 1, "copy of a store")
	expectFailure(t, c.run("debug", "restore", "--store", filepath.Join(copies, "1"), "--yes"), 1, "--store-key-file")
	for _, dryRun := range []bool{true, false} {
		var restored struct {
			Compared uint64
			Newer    []struct {
				Key      string
				Restored bool
			}
		}
		c.mustRun(&restored, "debug", "restore", "--store", filepath.Join(copies, "1"), "--store-key-file", keyFile, "--yes",
			fmt.Sprintf("--dry-run=%v", dryRun))
		if restored.Compared != keys+1 || len(restored.Newer) != 1 || restored.Newer[0].Key != "newer" || restored.Newer[0].Restored == dryRun {
			t.Errorf("%+v", restored)
		}
	}
	c.mustGet("newer", "than the survivor")
	if o := c.run("doctor"); !strings.Contains(o.Stdout, "set-aside") {
		t.Errorf("%+v", o)
	}
	if err := os.RemoveAll(copies); err != nil {
		t.Fatal(err)
	}

	for i := range 2 {
		name := fmt.Sprintf("new%d", i+1)
		p := newProcess(t, name, filepath.Join(c.Dir, name), freePorts(t, 2), "--insecure", "--join", survivor.Address)
		p.start()
		t.Cleanup(p.Kill)
		c.Nodes = append(c.Nodes, p)
	}
	c.waitFor(time.Minute, "every shard has three voters", func() bool {
		var shards []localcluster.Shard
		c.mustRun(&shards, "shard", "list", "--timeout", "30s")
		return len(shards) == 5 && !slices.ContainsFunc(shards, lacksThreeVoters)
	})
	c.mustHaveKeys(keys)
	survivor.Kill()
	c.Nodes = c.Nodes[1:]
	c.mustHaveKeys(keys)
	c.mustGet("after", "recovery")
}

// TestRecoveryUndoesSplit splits a shard while one of three nodes is off, and recovers that node's
// store. Then both lost nodes return, where the split's child has a majority. The child must go, because
// the recovered shard serves its keys.
func TestRecoveryUndoesSplit(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	c := startCluster(t, 3, 1)
	c.mustRun(nil, "kv", "put", "z", "before the split")
	first, second, survivor := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	lost := []string{"--lost", fmt.Sprint(c.nodeID(first)), "--lost", fmt.Sprint(c.nodeID(second))}
	survivor.signal(syscall.SIGTERM)
	c.Nodes = c.Nodes[:2]
	var splits []splitJSON
	c.mustRun(&splits, "shard", "split", "--at", "m", "--timeout", "1m")
	c.mustRun(nil, "kv", "put", "z", "in the child", "--timeout", "1m")
	first.Kill()
	second.Kill()
	if o := c.run(append([]string{"debug", "recover", "--store", survivor.Store, "--yes", "--destroyed"}, lost...)...); o.Code != 0 {
		t.Fatalf("%+v", o)
	}
	survivor.start()
	c.Nodes = []*process{survivor}
	c.mustRun(nil, "kv", "put", "z", "after the recovery", "--timeout", "1m")

	first.start()
	second.start()
	c.Nodes = []*process{first, second, survivor}
	c.waitFor(time.Minute, "the child is gone, and the other shards have three voters", func() bool {
		shards := c.shardList()
		return len(shards) == 2 && !slices.ContainsFunc(shards, func(s localcluster.Shard) bool {
			return s.ID == splits[0].NewShard || lacksThreeVoters(s)
		})
	})
	for _, p := range c.Nodes {
		if o := run(t, "", "kv", "get", "z", "--endpoints", p.Address); !strings.Contains(o.Stdout, "after the recovery") {
			t.Errorf("%s: %+v", p.name, o)
		}
	}
}
