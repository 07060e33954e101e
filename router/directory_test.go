package router_test

import (
	"encoding/binary"
	"fmt"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/router/routertest"
	"github.com/kiloraft/kiloraft/shard"
)

// The router knows the child of a split, and the directory has only the old descriptor of the
// parent. The request is sent there, and the answer contains the new one.
func TestAStaleDirectoryIsWorkedAround(t *testing.T) {
	w := newWarmHarness(t, 1)
	w.cluster.Split(shard.UserKey([]byte("m")))
	answered := false
	w.cluster.Change(func() {
		w.cluster.Answer = func(_ shard.NodeID, q *shard.Request, c *shard.Command) (shard.Response, bool) {
			if answered || c.Kind == shard.KindScan {
				return shard.Response{}, false
			}
			answered = true // with the child only
			return shard.Response{Err: &shard.WrongShardError{Shard: q.Target.Shard, Descriptors: []shard.Descriptor{w.cluster.Shards()[2].Descriptor}}}, true
		}
	})
	w.do(put("z", "v"), 0).ok()
	lookups := w.router.Stats().DirectoryLookups
	p := w.do(put("a", "v"), 0)
	p.ok()
	if p.took > 10*time.Millisecond {
		t.Errorf("took %v while the directory lags", p.took)
	}
	if n := w.router.Stats().DirectoryLookups; n != lookups+1 {
		t.Errorf("%d lookups", n-lookups)
	}
}

// The router knows both sides of a split that a recovery has undone. It takes the recovered shard from
// the directory, although that has the lower version.
func TestARecoveryUndoesASplit(t *testing.T) {
	w := newWarmHarness(t, 1)
	before := w.cluster.Shards()[1].Descriptor
	w.cluster.Split(shard.UserKey([]byte("m")))
	w.do(put("z", "v"), 0).ok()
	w.do(put("a", "v"), 0).ok()
	recovered, child := w.cluster.Shards()[1], w.cluster.Shards()[2].Descriptor
	w.cluster.Change(func() {
		recovered.Descriptor = before
		recovered.Descriptor.Epoch.ConfVersion += shard.RecoveryJump
	})
	w.cluster.Publish()
	w.cluster.Change(func() {
		w.cluster.Apply(&shard.Command{Kind: shard.KindDelete, Key: router.DirectoryKey(child.Span.Start)})
		w.cluster.Answer = func(_ shard.NodeID, q *shard.Request, c *shard.Command) (shard.Response, bool) {
			return shard.Response{Err: &shard.WrongShardError{Shard: child.ID, Descriptors: []shard.Descriptor{recovered.Descriptor}}}, q.Target.Shard == child.ID
		}
	})
	w.do(get("a"), 0).ok()
	lookups := w.router.Stats().DirectoryLookups
	for _, key := range []string{"b", "z", "c"} {
		w.do(get(key), 0).ok()
	}
	if n := w.router.Stats().DirectoryLookups; n != lookups {
		t.Errorf("%d more lookups", n-lookups)
	}
}

func TestACacheSmallerThanTheCluster(t *testing.T) {
	w := newHarness(t, routertest.NewCluster(1, 3, 200), func(c *router.Config) { c.CacheShards = 8 })
	var all []*pending
	for i := range 1000 {
		all = append(all, w.do(put(string(binary.BigEndian.AppendUint16(nil, uint16(i*977))), "v"), 10*time.Second))
	}
	for _, p := range all {
		p.ok()
	}
}

func TestALargeClusterIsLearntInPages(t *testing.T) {
	w := newHarness(t, routertest.NewCluster(1, 3, 3000))
	for i := range 3000 {
		w.do(get(string(binary.BigEndian.AppendUint16(nil, uint16(i*65536/3000+1)))), 0).ok()
	}
	s := w.router.Stats()
	if s.DirectoryScans > 3000/256+2 || s.DirectoryLookups > 3000/256+2 {
		t.Errorf("%d lookups and %d scans for a walk over 3,000 shards", s.DirectoryLookups, s.DirectoryScans)
	}
}

// A directory record that does not decode makes its shard unavailable, and no other.
func TestADirectoryRecordThatDoesNotDecode(t *testing.T) {
	w := newHarness(t, routertest.NewCluster(1, 3, 4))
	bad := true
	w.cluster.Change(func() {
		w.cluster.Answer = func(_ shard.NodeID, _ *shard.Request, c *shard.Command) (shard.Response, bool) {
			if bad && c.Kind == shard.KindScan && c.Reverse {
				return shard.Response{Result: shard.Result{Rows: []shard.Row{{Key: []byte("\x01dir/\x02"), Value: []byte{99}}}}}, true
			}
			return shard.Response{}, false
		}
	})
	p := w.do(get("a"), 0)
	w.env.Advance(time.Second)
	if p.done {
		t.Fatal("done without a directory")
	}
	if n := w.router.Stats().DirectoryLookups; n > 20 {
		t.Errorf("%d lookups in a second", n)
	}
	bad = false
	p.ok()
}

func TestTheDirectorysShardMayBeAway(t *testing.T) {
	w := newHarness(t, routertest.NewCluster(1, 3, 4))
	w.cluster.Change(func() { w.cluster.Shards()[0].Leader = 0 })
	var all []*pending
	for i := range 300 {
		all = append(all, w.do(put(fmt.Sprint("key", i), "v"), 0))
	}
	w.env.Advance(20 * time.Second)
	if s := w.router.Stats(); s.Attempts > 2000 {
		t.Errorf("%d attempts in 20 s without a meta leader", s.Attempts)
	}
	w.cluster.Change(func() { w.cluster.Shards()[0].Lead(3) })
	begun := w.env.Now()
	for _, p := range all {
		p.ok()
	}
	if d := w.env.Now() - begun; d > 3*time.Second {
		t.Errorf("it took %v after the election", d)
	}
}

// All replicas of a shard have moved, and the nodes that the router knows for it are gone. The
// directory has the new ones.
func TestAShardThatHasLeftAllItsNodesIsFound(t *testing.T) {
	w := newHarness(t, routertest.NewCluster(1, 9, 1))
	w.warm()
	s := w.shardOf("a")
	for _, r := range s.Descriptor.Replicas {
		address := w.cluster.AddressOf(r.Node)
		w.net.Down[address] = true
		w.net.Break(address)
	}
	w.cluster.Change(func() {
		d := s.Descriptor.Clone()
		d.Epoch.ConfVersion += 12
		for i := range d.Replicas {
			d.Replicas[i] = shard.Replica{ID: d.NextReplica, Node: shard.NodeID(7 + i), Role: shard.Voter}
			d.NextReplica++
		}
		s.Descriptor = d
		s.Lead(d.Replicas[0].ID)
	})
	w.cluster.Publish()
	p := w.do(put("a", "v"), 0)
	p.ok()
	if p.took > time.Second {
		t.Errorf("it took %v", p.took)
	}
}
