package client_test

import (
	"bytes"
	"context"
	"errors"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/shard"
)

// Pages are prefetched from several shards at once, within bounds. A scan that the caller stops,
// or whose context ends, leaves nothing behind.
func TestPagesArePrefetched(t *testing.T) {
	cluster, c := openCluster(t, 16)
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	var pairs []client.KeyValue
	for i := range 1600 {
		pairs = append(pairs, client.KeyValue{Key: []byte{byte(i / 100 * 16), byte(i % 100)}, Value: []byte{byte(i)}})
	}
	if _, errs := c.MultiPut(ctx, pairs); errs != nil {
		t.Fatal(errs)
	}
	var pages atomic.Int64
	revisions := map[shard.Revision]bool{}
	cluster.Change(func() {
		cluster.Answer = func(_ shard.NodeID, _ *shard.Request, cmd *shard.Command) (shard.Response, bool) {
			if cmd.Kind == shard.KindScan && !cmd.System() {
				pages.Add(1)
				revisions[cmd.Revision] = true
			}
			return shard.Response{}, false
		}
	})
	for _, reverse := range []bool{false, true} {
		pages.Store(0)
		clear(revisions)
		rows, most := 0, int64(0)
		for kv, err := range c.Scan(ctx, client.ScanOptions{PageRows: 10, Reverse: reverse}) {
			if err != nil {
				t.Fatal(err)
			}
			want := pairs[rows]
			if reverse {
				want = pairs[len(pairs)-1-rows]
			}
			if string(kv.Key) != string(want.Key) {
				t.Fatalf("row %d is %x, want %x", rows, kv.Key, want.Key)
			}
			if rows < 20 { // the second page was read, and another one is requested before it is needed
				for rows == 19 && pages.Load() < 3 && ctx.Err() == nil {
					runtime.Gosched()
				}
				most = max(most, pages.Load())
			}
			rows++
		}
		if rows != 1600 || len(revisions) != 1 || revisions[0] {
			t.Errorf("%d rows at revisions %v", rows, revisions)
		}
		if most < 3 || most > 6 {
			t.Errorf("%d pages were requested before the third was needed", most)
		}
	}
	// Within one shard no revision is allocated: the first page determines it.
	clear(revisions)
	var at shard.Revision
	for _, err := range c.Scan(ctx, client.ScanOptions{Start: []byte{16, 0}, End: []byte{17}, PageRows: 10, At: &at}) {
		if err != nil {
			t.Fatal(err)
		}
	}
	if len(revisions) != 2 || !revisions[0] || !revisions[at] || at == 0 {
		t.Errorf("read at revisions %v, At is %d", revisions, at)
	}
	// Last, because requests of stopped scans may still arrive after them.
	for _, reverse := range []bool{false, true} {
		for range c.Scan(ctx, client.ScanOptions{PageRows: 10, Reverse: reverse}) {
			break
		}
		ended, end := context.WithCancel(ctx)
		rows := 0
		for _, err := range c.Scan(ended, client.ScanOptions{PageRows: 10, Reverse: reverse}) {
			if rows++; rows == 25 {
				if _, err := c.GetAt(ctx, pairs[0].Key, at); err != nil { // meanwhile the next page arrives
					t.Fatal(err)
				}
				end()
			}
			if err != nil && !errors.Is(err, context.Canceled) {
				t.Error(err)
			}
		}
		end()
		if rows != 31 { // the rest of the page, and the error
			t.Errorf("%d rows, although the context had ended after 25", rows)
		}
	}
	if _, err := c.Revision(ctx); err != nil {
		t.Fatal(err)
	}
	cluster.Change(func() { cluster.GCThreshold = at + 1 })
	for _, err := range c.Scan(ctx, client.ScanOptions{Revision: at}) {
		if !errors.Is(err, shard.ErrCompacted) {
			t.Errorf("a scan below the GC threshold: %v", err)
		}
	}
	if _, err := c.GetAt(ctx, []byte{16}, at); !errors.Is(err, shard.ErrCompacted) {
		t.Errorf("a get below the GC threshold: %v", err)
	}
}

// A scan asks for the newest revision, and more than one shard, only if the first shard has not enough
// rows. Nearly empty shards are asked side by side, but not many in vain.
func TestScanAsksNoMoreThanItNeeds(t *testing.T) {
	const shards = 256 // by the first byte
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	var pairs []client.KeyValue
	for i := range 20 {
		pairs = append(pairs, client.KeyValue{Key: []byte{10, byte(i)}}, client.KeyValue{Key: []byte{11, byte(i)}})
	}
	pairs = append(pairs, client.KeyValue{Key: []byte{210}})
	var at shard.Revision
	for _, x := range []struct {
		name                      string
		o                         client.ScanOptions
		rows, questions, pagesMax int
	}{
		{"the first shard has enough", client.ScanOptions{Start: []byte{10, 0}, Limit: 20}, 20, 0, 1},
		{"in reverse", client.ScanOptions{End: []byte{12, 0}, Reverse: true, Limit: 20}, 20, 0, 1},
		{"the caller wants the revision", client.ScanOptions{Start: []byte{10, 0}, Limit: 20, At: &at}, 20, 1, 1},
		{"the second shard has the rest", client.ScanOptions{Start: []byte{10, 0}, Limit: 21}, 21, 1, 5},
		{"the first 10 shards are empty", client.ScanOptions{Limit: 5}, 5, 1, 1 + 11 + 3*11},
		{"the last 45 shards are empty", client.ScanOptions{Limit: 1, Reverse: true}, 1, 1, 1 + 46 + 64},
		{"the range is empty", client.ScanOptions{Start: []byte{9}, End: []byte{9}}, 0, 0, 0},
		{"everything", client.ScanOptions{}, 41, 1, shards},
	} {
		t.Run(x.name, func(t *testing.T) {
			// Each scan has a cluster of its own: requests that the scan before it no longer needed may
			// still arrive.
			cluster, c := openCluster(t, shards)
			if _, errs := c.MultiPut(ctx, pairs); errs != nil {
				t.Fatal(errs)
			}
			var pages, questions int
			cluster.Change(func() {
				cluster.Answer = func(_ shard.NodeID, _ *shard.Request, cmd *shard.Command) (shard.Response, bool) {
					switch {
					case cmd.Kind == shard.KindScan && !cmd.System():
						pages++
					case cmd.Kind == shard.KindAllocate:
						questions++
					}
					return shard.Response{}, false
				}
			})
			rows, frames := 0, c.Router().Stats().Frames
			for _, err := range c.Scan(ctx, x.o) {
				if err != nil {
					t.Fatal(err)
				}
				rows++
			}
			cluster.Change(func() {
				if rows != x.rows || questions != x.questions || pages > x.pagesMax {
					t.Errorf("%d rows in %d pages, %d questions; want %d in %d, %d", rows, pages, questions, x.rows, x.pagesMax, x.questions)
				}
				if frames = c.Router().Stats().Frames - frames; pages > 50 && frames > uint64(pages)/2 {
					t.Errorf("%d pages in %d frames", pages, frames)
				}
			})
		})
	}
}

// Calls for the newest revision that wait together share a question, and none uses one that was sent
// before it.
func TestRevisionsShareQuestions(t *testing.T) {
	cluster, c := openCluster(t, 16)
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	questions := 0
	cluster.Change(func() {
		cluster.Answer = func(_ shard.NodeID, _ *shard.Request, cmd *shard.Command) (shard.Response, bool) {
			if cmd.Kind == shard.KindAllocate {
				questions++
			}
			return shard.Response{}, false
		}
	})
	var calls sync.WaitGroup
	for range 100 {
		calls.Go(func() {
			for range 20 {
				written, err := c.Put(ctx, []byte("k"), nil)
				if err != nil {
					t.Error(err)
				}
				if newest, err := c.Revision(ctx); err != nil || newest < written {
					t.Errorf("the newest revision is %d after a write at %d, %v", newest, written, err)
				}
			}
		})
	}
	calls.Wait()
	cluster.Change(func() {
		if questions >= 2000 {
			t.Errorf("%d questions for 2000 calls", questions)
		}
	})
}

func TestPrefixEnd(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		few := rapid.SliceOfN(rapid.SampledFrom([]byte{0, 'a', 0xfe, 0xff}), 0, 4)
		prefix, key := few.Draw(t, "prefix"), few.Draw(t, "key")
		end := client.PrefixEnd(prefix)
		inRange := bytes.Compare(key, prefix) >= 0 && (end == nil || bytes.Compare(key, end) < 0)
		if inRange != bytes.HasPrefix(key, prefix) {
			t.Fatalf("%x is in [%x, %x): %v", key, prefix, end, inRange)
		}
	})
}

// openCountingPages writes pairs to a new cluster. It returns their newest revision, and a counter of requested pages.
func openCountingPages(t *testing.T, pairs []client.KeyValue) (*client.Client, shard.Revision, *atomic.Int64) {
	t.Helper()
	cluster, c := openCluster(t, 256) // by the first byte
	revisions, errs := c.MultiPut(t.Context(), pairs)
	if errs != nil {
		t.Fatal(errs)
	}
	var pages atomic.Int64
	cluster.Change(func() {
		cluster.Answer = func(_ shard.NodeID, _ *shard.Request, cmd *shard.Command) (shard.Response, bool) {
			if cmd.Kind == shard.KindScan && !cmd.System() {
				pages.Add(1)
			}
			return shard.Response{}, false
		}
	})
	return c, slices.Max(revisions), &pages
}

// A shard with few but large values is not nearly empty, so the shards after the next one are not read in vain.
func TestAPageOfLargeValuesAsksOnlyItsShards(t *testing.T) {
	var pairs []client.KeyValue
	for i := range byte(60) {
		pairs = append(pairs, client.KeyValue{Key: []byte{10 + i/10, i}, Value: make([]byte, 998)})
	}
	c, newest, pages := openCountingPages(t, pairs)
	o := client.ScanOptions{Start: []byte{10, 0}, PageBytes: 35_500, Revision: newest}
	if rows, _, err := c.ScanPage(t.Context(), o); err != nil || len(rows) < 35 || pages.Load() != 4 {
		t.Errorf("%d rows from %d shards, want 35 from 4: %v", len(rows), pages.Load(), err)
	}
}

func TestAPageOverSmallShardsAsksOnlyThoseThatItNeeds(t *testing.T) {
	var pairs []client.KeyValue
	for i := range byte(200) {
		pairs = append(pairs, client.KeyValue{Key: []byte{10 + i/2, i}})
	}
	c, newest, pages := openCountingPages(t, pairs)
	o := client.ScanOptions{Start: []byte{10, 0}, Limit: 60, Revision: newest}
	if rows, _, err := c.ScanPage(t.Context(), o); err != nil || len(rows) != 60 || pages.Load() != 30 {
		t.Errorf("%d rows from %d shards, want 60 from 30: %v", len(rows), pages.Load(), err)
	}
}
