package e2e

import (
	"io"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/internal/env/prod"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// shardCheck is a record of `debug check`.
type shardCheck struct {
	Shard    uint64
	Verdict  string
	Replicas []struct {
		Node    uint64
		State   string
		Digest  string
		Leading bool
	}
}

// waitReplicasEqual waits until the three replicas of every shard have the same content at
// one index, and returns their checks.
func (c *cluster) waitReplicasEqual() (shards []shardCheck) {
	c.t.Helper()
	c.waitFor(time.Minute, "all replicas have the same content", func() bool { // a follower may be at another index
		o := c.run("debug", "check", "--all", "-o", "json", "--timeout", "30s")
		if o.Code != 0 {
			return false
		}
		decodeJSON(c.t, o.Stdout, &shards)
		return true
	})
	for _, s := range shards {
		if s.Verdict != "same" || len(s.Replicas) != 3 {
			c.t.Errorf("%+v", s)
		}
	}
	return shards
}

// TestConsistencyCheck compares replicas on demand and in the background. Equal replicas
// pass. A replica with changed data is reported by the command, the status and a metric. The
// cluster rebuilds it, unless placement is paused.
func TestConsistencyCheck(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	c := startCluster(t, 3, 2)
	c.putKeys(50)
	c.waitReplicated(50)
	expectFailure(t, c.run("debug", "check"), 2, "--all")
	expectFailure(t, c.run("debug", "check", "x"), 2, "is not a shard ID")
	expectFailure(t, c.run("debug", "check", "99"), 1, "not compared")

	shards := c.waitReplicasEqual()
	if len(shards) != 3 {
		t.Fatalf("%+v", shards)
	}
	for _, s := range shards {
		if s.Replicas[0].Digest != s.Replicas[1].Digest || len(s.Replicas[2].Digest) != 64 {
			t.Errorf("%+v", s)
		}
	}

	c.mustRun(nil, "settings", "set", "placement.paused", "true")
	corrupt := c.Nodes[2]
	corrupt.signal(syscall.SIGTERM)
	overwriteValue(t, corrupt.Store, testKey(0))
	corrupt.start()
	c.waitFor(time.Minute, "debug check reports the corrupt replica", func() bool {
		o := c.run("debug", "check", "--all", "-o", "json", "--timeout", "5s")
		decodeJSON(t, o.Stdout, &shards)
		return slices.ContainsFunc(shards, func(s shardCheck) bool { return s.Verdict == "differs" }) && o.Code == 1
	})
	for _, s := range shards {
		digests := map[string][]uint64{}
		for _, r := range s.Replicas {
			digests[r.Digest] = append(digests[r.Digest], r.Node)
		}
		if s.Verdict == "differs" && len(digests) != 2 {
			t.Errorf("%+v", s)
		}
	}
	o := c.run("status")
	if !strings.Contains(o.Stdout, "has corrupt data") || !strings.Contains(o.Stdout, "debug check") {
		t.Errorf("status prints:\n%s", o.Stdout)
	}
	var s struct{ Healthy bool }
	if c.mustRun(&s, "status"); s.Healthy {
		t.Error("the status is healthy")
	}
	if c.total("replicas_different") == 0 {
		t.Error("kiloraft_replicas_different is 0 on all nodes")
	}

	c.mustRun(nil, "settings", "set", "placement.paused", "false")
	c.waitFor(time.Minute, "the replica is rebuilt", func() bool {
		c.mustRun(&s, "status")
		return s.Healthy
	})
	c.waitReplicasEqual()

	// A background check finds the next damage. Now all three replicas differ, which health checks and alarms show.
	c.mustRun(nil, "settings", "set", "placement.paused", "true")
	c.mustRun(nil, "settings", "set", "kv.retention", "1s")
	c.mustRun(nil, "settings", "set", "shard.check_interval", "1s")
	c.signalAll(syscall.SIGTERM)
	overwriteValue(t, corrupt.Store, testKey(0))
	overwriteValue(t, c.Nodes[1].Store, testKey(1))
	c.startAll()
	c.waitFor(time.Minute, "a background check finds the corrupt replica", func() bool {
		return strings.Contains(c.run("status", "--timeout", "5s").Stdout, "has corrupt data")
	})
	answer := func(r *http.Response, err error) string {
		if err != nil {
			return ""
		}
		defer r.Body.Close()
		body, _ := io.ReadAll(r.Body)
		return string(body)
	}
	for _, p := range c.Nodes {
		c.waitFor(time.Minute, "each node says CORRUPT", func() bool {
			url := "http://" + p.Address
			alarms := answer(http.Post(url+"/v3/maintenance/alarm", "application/json", strings.NewReader("{}")))
			return strings.Count(alarms, "CORRUPT") == 3 &&
				strings.Contains(answer(http.Get(url+"/readyz/data_corruption")), "CORRUPT") &&
				strings.Contains(answer(http.Get(url+"/health")), "CORRUPT") &&
				strings.Contains(answer(http.Get(url+"/health?exclude=CORRUPT")), `"true"`)
		})
	}
}

// TestOutvotedReplicaWasRight takes the steps of "The copy of an outvoted replica" in the manual.
func TestOutvotedReplicaWasRight(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	c := startCluster(t, 3, 1)
	c.mustRun(nil, "kv", "put", "app/k", "right")
	c.mustRun(nil, "kv", "put", "app/deleted", "v")
	c.waitReplicasEqual()
	c.signalAll(syscall.SIGTERM)
	for _, p := range c.Nodes[1:] {
		overwriteValue(t, p.Store, "app/k")
	}
	c.startAll()
	c.waitHealthy()
	c.run("debug", "check", "--all")
	c.awaitDoctor("outvoted", "set-aside")
	c.waitHealthy()

	copied := filepath.Join(c.Nodes[0].Store, "set-aside", "1")
	restore := func(want string, flags ...string) {
		t.Helper()
		o := c.run(append([]string{"debug", "restore", "--store", copied}, flags...)...)
		if o.Code != 0 || !strings.Contains(strings.Join(strings.Fields(o.Stdout), " "), want) {
			t.Fatalf("%v: %+v", flags, o)
		}
	}
	restore(`app/k "right" "another value" no`, "--dry-run")
	restore(`app/k "right" "another value" no`)
	c.mustRun(nil, "kv", "del", "app/deleted")
	expectFailure(t, c.run("debug", "restore", "--store", copied), 1, "--yes")
	restore(`app/k "right" "another value" yes`, "--key", "app/k")
	c.mustGet("app/k", "right")
	expectFailure(t, c.run("kv", "get", "app/deleted"), 3)
	c.mustRun(nil, "kv", "put", "app/k", "later")
	restore("written since", "--key", "app/k")
	c.mustGet("app/k", "later")

	c.must(os.RemoveAll(copied))
	if o := c.run("doctor"); strings.Contains(o.Stdout, "set-aside") {
		t.Errorf("%+v", o)
	}
}

// overwriteValue changes the newest version of a key in the store of a stopped node.
func overwriteValue(t *testing.T, dir, key string) {
	t.Helper()
	env := prod.New()
	e, err := storage.Open(storage.Config{Dir: dir, Env: env, Logger: slog.New(slog.DiscardHandler), Fatal: func(err error) { t.Error(err) }})
	if err != nil {
		t.Fatal(err)
	}
	full := shard.UserKey([]byte(key))
	v := e.NewView()
	versions, err := v.Versions(full, 1)
	if err != nil || len(versions) != 1 {
		t.Fatalf("%v, %v", versions, err)
	}
	if err := v.Close(); err != nil {
		t.Fatal(err)
	}
	b := e.NewBatch()
	b.PutVersion(full, versions[0].Revision, versions[0].Header, []byte("another value"))
	done := make(chan struct{})
	if err := e.CommitSync(b, 0, func() { close(done) }); err != nil {
		t.Fatal(err)
	}
	<-done
	env.Close()
	if err := e.Close(); err != nil {
		t.Fatal(err)
	}
}
