package storage

import (
	"fmt"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/kiloraft/kiloraft/shard"
)

// versionsOf returns all versions of some keys. Tombstones end in "-".
func versionsOf(t testing.TB, e *Engine, keys ...string) []string {
	t.Helper()
	v := e.NewView()
	defer v.Close()
	var all []string
	for _, key := range keys {
		found, err := v.Versions(userKey(key), 1<<30)
		if err != nil {
			t.Fatal(err)
		}
		for _, f := range found {
			text := fmt.Sprintf("%s@%d", key, f.Revision)
			if f.Header.Tombstone {
				text += "-"
			}
			all = append(all, text)
		}
	}
	return all
}

// collectGarbage deletes the garbage of one part.
func collectGarbage(t testing.TB, e *Engine, o GarbageOptions) Garbage {
	t.Helper()
	v := e.NewView()
	g, err := v.Garbage(o)
	if err != nil {
		t.Fatal(err)
	}
	v.Close()
	commit(t, e, func(b *Batch) { b.DeleteGarbage(&g) })
	return g
}

func TestGarbage(t *testing.T) {
	for _, flushed := range []bool{false, true} {
		e := open(t, Config{})
		for _, x := range []struct {
			key string
			rev shard.Revision
			del bool
		}{
			{"above", 11, false}, {"above", 12, false},
			{"below", 3, false},
			{"many", 1, false}, {"many", 2, false}, {"many", 5, true}, {"many", 6, false}, {"many", 10, false}, {"many", 14, false},
			{"gone", 4, false}, {"gone", 7, true},
			{"gone again", 4, false}, {"gone again", 7, true}, {"gone again", 11, false},
			{"gone above", 4, false}, {"gone above", 11, true},
			{"only a tombstone", 9, true},
			{"prefix", 8, false}, {"prefix\x00", 7, true}, {"prefix\x00\x00", 6, false}, {"prefix", 2, false},
		} {
			if x.del {
				putTombstone(t, e, x.key, x.rev)
			} else {
				putVersion(t, e, x.key, x.rev, "value")
			}
		}
		if flushed {
			mustFlush(t, e)
		}
		g := collectGarbage(t, e, GarbageOptions{Span: shard.UserSpan(), GCThreshold: 10, VisitsMax: 1000, DeletesMax: 1000})
		if g.Resume != nil || g.Visited != 21 || g.Deletes() != 11 || g.Kept != 10 {
			t.Errorf("%+v", g)
		}
		// Keys with a value: above, below, gone again, many and both prefixes.
		if want := uint64(len("above"+"below"+"gone again"+"many"+"prefix"+"prefix\x00\x00") + 6*(1+len("value"))); g.Keys != 6 || g.Bytes != want {
			t.Errorf("%d keys of %d bytes, want %d", g.Keys, g.Bytes, want)
		}
		want := []string{"above@12", "above@11", "below@3", "gone above@11-", "gone above@4", "gone again@11", "many@14", "many@10", "prefix@8", "prefix\x00\x00@6"}
		if got := versionsOf(t, e, "above", "below", "gone", "gone above", "gone again", "many", "only a tombstone", "prefix", "prefix\x00", "prefix\x00\x00"); !slices.Equal(got, want) {
			t.Errorf("flushed %t: left are\n%q, want\n%q", flushed, got, want)
		}
		if g := collectGarbage(t, e, GarbageOptions{Span: shard.UserSpan(), GCThreshold: 10, VisitsMax: 1000, DeletesMax: 1000}); g.Deletes() != 0 {
			t.Errorf("a second collection finds %+v", g)
		}
	}
}

// A key with more garbage than a part may hold loses its oldest versions first and its
// tombstone last. Versions below the tombstone are never read.
func TestGarbageOfOneKeyOldestFirst(t *testing.T) {
	e := open(t, Config{})
	putVersion(t, e, "a", 1, "")
	putVersion(t, e, "a", 2, "")
	for rev := shard.Revision(3); rev < 30; rev++ {
		putVersion(t, e, "k", rev, "value")
	}
	putTombstone(t, e, "k", 30)
	putVersion(t, e, "k\x00", 31, "next")
	o := GarbageOptions{Span: shard.UserSpan(), GCThreshold: 40, VisitsMax: 1000, DeletesMax: 10}
	// The garbage of a is deleted alone: that of k does not fit beside it.
	if g := collectGarbage(t, e, o); g.Deletes() != 1 || string(g.Resume) != string(userKey("k")) {
		t.Fatalf("%+v", g)
	}
	o.Span.Start = userKey("k")
	left := 28
	for parts := 0; ; parts++ {
		g := collectGarbage(t, e, o)
		left -= g.Deletes()
		if g.Deletes() > 10 || len(versionsOf(t, e, "k")) != left {
			t.Fatalf("part %d: %+v, %d are left", parts, g, left)
		}
		if left > 0 && versionsOf(t, e, "k")[0] != "k@30-" {
			t.Fatalf("part %d left %q", parts, versionsOf(t, e, "k"))
		}
		v := e.NewView()
		if _, _, found, err := v.Get(userKey("k"), shard.MaxRevision); found || err != nil {
			t.Fatalf("after part %d the key is back, %v", parts, err)
		}
		v.Close()
		if g.Resume == nil {
			if left != 0 || parts != 2 || g.Keys != 1 {
				t.Errorf("%d are left after part %d, %+v", left, parts, g)
			}
			break
		}
		o.Span.Start = g.Resume
	}
	if got, want := versionsOf(t, e, "a", "k", "k\x00"), []string{"a@2", "k\x00@31"}; !slices.Equal(got, want) {
		t.Errorf("left are %q", got)
	}
}

// Garbage collection never changes a read at or above the GC threshold, whatever the
// history and the size of the parts. At its end no garbage is left.
func TestGCChangesNoRead(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		e := open(t, Config{})
		model := map[string][]modelVersion{}
		alphabet := rapid.SliceOfN(rapid.SampledFrom([]byte{0x00, 'a', 0xff}), 1, 2)
		markers := map[shard.Revision]bool{}
		last := shard.Revision(rapid.IntRange(0, 80).Draw(t, "writes"))
		for rev := shard.Revision(1); rev <= last; rev++ {
			key := string(shard.UserKey(alphabet.Draw(t, "key")))
			if rapid.IntRange(0, 3).Draw(t, "marker") == 0 {
				putMarker(t, e, key, rev, model[key])
				model[key] = model[key][:len(model[key]):len(model[key])] // the key exists in the model
				markers[rev] = true
				continue
			}
			model[key] = append(model[key], putDrawn(t, e, key, rev))
		}
		o := GarbageOptions{Span: shard.UserSpan(), GCThreshold: shard.Revision(rapid.Uint64Range(0, uint64(last)).Draw(t, "GC threshold")),
			VisitsMax: rapid.IntRange(1, 30).Draw(t, "visits"), DeletesMax: rapid.IntRange(1, 6).Draw(t, "deletes")}
		keys := uint64(0)
		for parts := 0; ; parts++ {
			v := e.NewView()
			g, err := v.Garbage(o)
			v.Close()
			if err != nil || g.Deletes() > o.DeletesMax || parts > 1000 {
				t.Fatalf("%+v, %v", g, err)
			}
			commit(t, e, func(b *Batch) { b.DeleteGarbage(&g) })
			keys += g.Keys
			v = e.NewView()
			for at := o.GCThreshold; at <= last; at++ {
				s := ScanOptions{Span: shard.UserSpan(), At: at}
				if got, want := scanAll(t, v, s), modelScan(model, s); !slices.Equal(got, want) {
					t.Fatalf("GC threshold %d, part %d: at %d\n%q, want\n%q", o.GCThreshold, parts, at, got, want)
				}
			}
			v.Close()
			if g.Resume == nil {
				break
			}
			o.Span.Start = g.Resume
		}
		if want := len(modelScan(model, ScanOptions{Span: shard.UserSpan(), At: last})); keys != uint64(want) {
			t.Fatalf("%d keys were counted, want %d", keys, want)
		}
		v := e.NewView()
		defer v.Close()
		left, want := 0, 0
		for key, versions := range model { //order-free: sums
			found, err := v.Versions([]byte(key), 1000)
			if err != nil {
				t.Fatal(err)
			}
			left += len(found)
			if modelGet(versions, o.GCThreshold) != nil {
				want++
			}
			for _, mv := range versions {
				if mv.rev > o.GCThreshold {
					want++
				}
			}
		}
		for rev := range markers { //order-free: a sum
			if rev > o.GCThreshold {
				want++
			}
		}
		if left != want {
			t.Fatalf("%d versions are left, want %d", left, want)
		}
	})
}

// BenchmarkGC collects and deletes garbage in parts, as a node does. All versions of a key
// but the newest are garbage.
func BenchmarkGC(b *testing.B) {
	for _, versions := range []int{1, 2, 10} {
		b.Run(fmt.Sprintf("versions=%d", versions), func(b *testing.B) {
			e := open(b, Config{MemoryBytes: 256 << 20})
			const keys = 10_000
			value := make([]byte, 256)
			visited, deleted := 0, 0
			rev := shard.Revision(0)
			for b.Loop() {
				b.StopTimer()
				for range versions {
					batch := e.NewBatch()
					for k := range keys {
						rev++
						batch.PutVersion(userKey(fmt.Sprintf("key %08d", k)), rev, VersionHeader{}, value)
					}
					if err := e.Commit(batch); err != nil {
						b.Fatal(err)
					}
				}
				b.StartTimer()
				o := GarbageOptions{Span: shard.UserSpan(), GCThreshold: rev, VisitsMax: 4096, DeletesMax: 1024}
				for o.Span.Start != nil {
					g := collectGarbage(b, e, o)
					visited += g.Visited
					deleted += g.Deletes()
					o.Span.Start = g.Resume
				}
			}
			b.ReportMetric(float64(visited)/b.Elapsed().Seconds(), "visits/s")
			b.ReportMetric(float64(deleted)/b.Elapsed().Seconds(), "deletes/s")
		})
	}
}

// The range with a key's oldest versions ends below what a read at the threshold needs, and at the key's neighbours.
func TestOldestVersionsAreDeletedAsARange(t *testing.T) {
	const threshold = 3 * rangeVersionsMin
	for deleted, left := range map[bool]int{false: 2, true: 1} {
		e := open(t, Config{})
		commit(t, e, func(b *Batch) {
			for rev := shard.Revision(1); rev <= threshold+1; rev++ {
				b.PutVersion(userKey("k"), rev, VersionHeader{Tombstone: deleted && rev == threshold}, nil)
			}
			b.PutVersion(userKey("j"), 1, VersionHeader{}, nil)
			b.PutVersion(userKey("k\x00"), 1, VersionHeader{}, nil)
		})
		g := collectGarbage(t, e, GarbageOptions{Span: shard.UserSpan(), GCThreshold: threshold, VisitsMax: 10, DeletesMax: rangeVersionsMin})
		if k, others := versionsOf(t, e, "k"), versionsOf(t, e, "j", "k\x00"); len(k) != left || len(others) != 2 || g.Deletes() != threshold+1-left {
			t.Errorf("deleted: %v; %d versions were collected, and %v and %v are left", deleted, g.Deletes(), k, others)
		}
	}
}
