package storage

import (
	"bytes"
	"fmt"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/kiloraft/kiloraft/shard"
)

// keyHistories returns copies of all histories of a span.
func keyHistories(v *View, o KeyHistoryOptions) (all []KeyHistory) {
	for o.Span.Start != nil {
		var err error
		o.Span.Start, err = v.KeyHistories(o, func(h *KeyHistory) {
			all = append(all, KeyHistory{Key: bytes.Clone(h.Key), Live: h.Live, Bytes: h.Bytes, Floor: h.Floor, Flips: slices.Clone(h.Flips)})
		})
		must(err)
	}
	return all
}

// A history says of each revision from its floor on what a get says, in memtables and in tables.
func TestKeyHistoriesAgreeWithGets(t *testing.T) {
	e, n := open(t, Config{}), 0
	rapid.Check(t, func(t *rapid.T) {
		n++ // each run has its own keys
		key := func(i int) []byte { return fmt.Appendf(nil, "\x02%06d/%02d", n, i) }
		var values [5]shard.Row
		written := map[int]bool{}
		last := shard.Revision(rapid.IntRange(1, 60).Draw(t, "versions"))
		b := e.NewBatch()
		for rev := shard.Revision(1); rev <= last; rev++ {
			i := rapid.IntRange(0, len(values)-1).Draw(t, "key")
			written[i] = true
			switch value := &values[i]; rapid.SampledFrom([]string{"put", "put", "converted put", "delete", "marker"}).Draw(t, "kind") {
			case "converted put":
				*value = shard.Row{}
				fallthrough
			case "put":
				*value = shard.Row{Revision: rev, KeyMeta: value.KeyMeta.AfterPut(rev, 0)}
				b.PutVersion(key(i), rev, VersionHeader{KeyMeta: value.KeyMeta}, make([]byte, rapid.SampledFrom([]int{0, 50, 2000}).Draw(t, "bytes")))
			case "delete":
				b.PutVersion(key(i), rev, VersionHeader{Tombstone: true, KeyMeta: shard.KeyMeta{Version: min(value.Version, 1)}}, nil)
				*value = shard.Row{}
			case "marker":
				b.PutVersion(key(i), rev, VersionHeader{Marker: true, Tombstone: value.Revision == 0, ValueRevision: value.Revision}, nil)
			}
		}
		must(e.Commit(b))
		if rapid.IntRange(0, 3).Draw(t, "flush") == 0 {
			must(e.db.Flush())
		}
		v := e.NewView()
		defer v.Close()
		floor := shard.Revision(rapid.IntRange(0, int(last)).Draw(t, "floor"))
		all := keyHistories(v, KeyHistoryOptions{Span: shard.Span{Start: key(0), End: key(len(values))}, Floor: floor, VisitsMax: rapid.IntRange(1, 20).Draw(t, "visits")})
		if len(all) != len(written) {
			t.Fatalf("%d histories of %d keys", len(all), len(written))
		}
		for _, h := range all {
			checkSizes(t, v, h, max(floor, 1))
			live, flips := h.Live, h.Flips
			for at := last; at >= max(floor, 1); at-- {
				if len(flips) > 0 && flips[0] > at {
					live, flips = !live, flips[1:]
				}
				if _, _, found, err := v.Get(h.Key, at); err != nil || found != live || h.Floor != floor {
					t.Fatalf("%+v, but at revision %d found is %v (%v)", h, at, found, err)
				}
			}
		}
	})
}

func TestKeyHistoryReadsFewOfManyVersions(t *testing.T) {
	const versions = 10 * keyVersionsMax
	e := open(t, Config{})
	commit(t, e, func(b *Batch) {
		for rev := shard.Revision(1); rev <= versions; rev++ {
			b.PutVersion(userKey("lock"), rev, VersionHeader{Tombstone: rev%2 == 0, KeyMeta: shard.KeyMeta{Version: 1}}, nil)
			b.PutVersion(userKey("updated"), rev+1, VersionHeader{KeyMeta: shard.KeyMeta{Version: uint64(rev), CreateRevision: 2}}, nil)
		}
	})
	v := e.NewView()
	defer v.Close()
	all := keyHistories(v, KeyHistoryOptions{Span: shard.UserSpan(), VisitsMax: 1})
	if lock := all[0]; lock.Live || len(lock.Flips) != keyVersionsMax-1 || lock.Floor != versions-keyVersionsMax+1 {
		t.Errorf("a key that comes and goes: live %v, %d flips above %d", lock.Live, len(lock.Flips), lock.Floor)
	}
	if updated := all[1]; !updated.Live || updated.Floor != 0 || !slices.Equal(updated.Flips, []shard.Revision{2}) {
		t.Errorf("a key that is updated: %+v", updated)
	}
}

// checkSizes compares a key's size in its history, and that of SizesAt at a revision, with gets.
func checkSizes(t *rapid.T, v *View, h KeyHistory, at shard.Revision) {
	sizeAt := func(at shard.Revision) int {
		value, _, found, err := v.Get(h.Key, at)
		if must(err); !found {
			return 0
		}
		return len(h.Key) - 1 + len(value)
	}
	if want := sizeAt(shard.MaxRevision); h.Bytes < want || h.Bytes > want+versionHeaderBytesMax-versionHeaderBytesMin {
		t.Fatalf("the history of %q has %d bytes, want %d", h.Key, h.Bytes, want)
	}
	got := 0
	_, err := v.SizesAt(shard.Span{Start: h.Key, End: keyAfter(h.Key)}, at, true, func(_ []byte, bytes int) { got += bytes })
	if want := sizeAt(at); err != nil || got != want {
		t.Fatalf("%q has %d bytes at revision %d, want %d; %v", h.Key, got, at, want, err)
	}
}
