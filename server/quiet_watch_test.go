package server

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/test/kit/clustertest/waittest"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// quietTest has a cluster of the newest version, with both kinds of clients.
type quietTest struct {
	*programRun
	ctx   context.Context
	etcd  *clientv3.Client
	admin pb.AdminClient
}

func newQuietTest(t *testing.T) *quietTest {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	h := openWithShards(t, 1)
	return &quietTest{h, ctx, etcdClient(t, addressOf(h.conn)), pb.NewAdminClient(h.conn)}
}

func (x *quietTest) put(key string) int64 {
	return succeed(x.etcd.Put(x.ctx, key, "v")).Header.Revision
}

// etcdEvents returns the revisions of a watch's events up to one, or nil if it is compacted.
func (x *quietTest) etcdEvents(key string, start, end int64, options ...clientv3.OpOption) (revisions []int64) {
	x.t.Helper()
	ctx, cancel := context.WithCancel(x.ctx)
	defer cancel()
	for res := range x.etcd.Watch(ctx, key, append(options, clientv3.WithRev(start))...) {
		if res.CompactRevision != 0 {
			return nil
		}
		for _, e := range res.Events {
			if revisions = append(revisions, e.Kv.ModRevision); e.Kv.ModRevision == end {
				return revisions
			}
		}
	}
	x.t.Fatalf("the watch of %s ends after %v", key, revisions)
	return nil
}

// nativeCompacted reports whether a native watch of a prefix fails as compacted before it is up to date.
func (x *quietTest) nativeCompacted(prefix string, start int64) bool {
	x.t.Helper()
	w := x.watch(client.WatchOptions{Start: []byte(prefix), End: client.PrefixEnd([]byte(prefix)), From: client.Revision(start)})
	defer w.Close()
	succeed(w.RequestProgress(x.ctx))
	_, err := w.Next()
	if err != nil && !errors.Is(err, client.ErrCompacted) {
		x.t.Fatal(err)
	}
	return err != nil
}

func TestQuietWatchesResumeBelowTheCompactedRevision(t *testing.T) {
	cputest.Long(t)
	x := newQuietTest(t)
	for _, key := range []string{"quiet/1", "deleted/1", "overwritten/1", "start/1"} {
		x.put(key)
	}
	start := x.put("start/1")
	x.put("overwritten/1")
	x.put("transient/1")
	for _, key := range []string{"deleted/1", "transient/1"} {
		succeed(x.etcd.Delete(x.ctx, key))
	}
	for round := range 2 { // more deleted keys than a summary has ranges, on both sides of the quiet ones
		var ops []client.BatchOp
		for i := range 600 {
			key := fmt.Appendf(nil, "%s/%d", []string{"jobs", "zone"}[i%2], i)
			ops = append(ops, []client.BatchOp{client.PutOp(key, nil), client.DeleteOp(key)}[round])
		}
		x.commit(ops...)
	}
	x.put("last")
	succeed(x.admin.SetSetting(x.ctx, &pb.SetSettingRequest{Name: "kv.retention", Value: "1s"}))
	waittest.Until(x.t, "the deleted keys are collected", func() bool {
		return len(succeed(pb.NewClusterClient(x.conn).InspectKey(x.ctx, &pb.InspectKeyRequest{Key: []byte("zone/99")})).Versions) == 0
	})
	succeed(x.admin.SetSetting(x.ctx, &pb.SetSettingRequest{Name: "kv.retention", Value: "1h"}))
	succeed(x.admin.SplitShard(x.ctx, &pb.SplitShardRequest{Shard: 2, Keys: [][]byte{[]byte("p")}}))

	for prefix, quiet := range map[string]bool{"quiet/": true, "absent/": true, "start/": true, "deleted/": false, "overwritten/": false, "transient/": false, "jobs/": false} {
		if compacted := x.nativeCompacted(prefix, start); compacted == quiet {
			t.Errorf("the native watch of %s is compacted: %v", prefix, compacted)
		}
		end := x.put(prefix + "1")
		var want []int64
		if prefix == "start/" {
			want = append(want, start)
		}
		if quiet {
			want = append(want, end)
		}
		for _, got := range [][]int64{
			x.etcdEvents(prefix, start, end, clientv3.WithPrefix()),
			x.etcdEvents(prefix, start, end, clientv3.WithPrefix(), clientv3.WithPrevKV()),
		} {
			if !slices.Equal(got, want) {
				t.Errorf("the watch of %s has the events %v, want %v", prefix, got, want)
			}
		}
	}

	// The retention has compacted this revision before, but it counts as requested from here on.
	if _, err := x.etcd.Compact(x.ctx, start+1); err == nil {
		t.Error("the revision was not compacted")
	}
	end := x.put("other")
	if events := x.etcdEvents("other", start, end); events != nil || !x.nativeCompacted("other", start) {
		t.Errorf("a watch resumes below a requested compaction: %v", events)
	}
	if events := x.etcdEvents("other", start+1, end); len(events) != 1 {
		t.Errorf("at the requested compaction: %v", events)
	}
}

func TestRevisionsFromBeforeAnImportAreCompactedForAllClients(t *testing.T) {
	x, key := newQuietTest(t), []byte("k")
	const first = 1_000_000
	x.put("a")
	last := x.put("b")
	succeed(x.admin.AdvanceRevision(x.ctx, &pb.AdvanceRevisionRequest{Revision: first}))
	rows := 0
	for _, err := range x.Scan(x.ctx, client.ScanOptions{PageRows: 1}) { // in a shard that was not written since
		rows += succeed(1, err)
	}
	if rows != 2 {
		t.Errorf("%d rows", rows)
	}
	if x.nativeCompacted("a", last+1) {
		t.Error("a watch cannot follow a scan of the latest state")
	}
	end := x.put("k")
	for revision, compacted := range map[client.Revision]bool{2: true, first - 1: true, first: false} {
		_, getErr := x.Get(x.ctx, key, client.AtRevision(revision))
		_, _, scanErr := x.ScanPage(x.ctx, client.ScanOptions{Revision: revision})
		got := []bool{errors.Is(getErr, client.ErrCompacted), errors.Is(scanErr, client.ErrCompacted),
			x.nativeCompacted("k", int64(revision)), x.etcdEvents("k", int64(revision), end) == nil}
		if slices.Contains(got, !compacted) {
			t.Errorf("at revision %d get, scan, watch and etcd's watch are compacted: %v", revision, got)
		}
	}
}
