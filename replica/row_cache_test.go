package replica

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// rowCacheTest has one shard, and counts views.
type rowCacheTest struct {
	*testStore
	group *fakeGroup
	views int
}

func newRowCacheTest(t *testing.T) *rowCacheTest {
	h := &rowCacheTest{testStore: newTestStore(t)}
	_, h.group = h.addShard(7, "\x02b", "\x02m")
	h.onOpenView(func(n int) { h.views = n })
	return h
}

// expectGet expects a value, "" for none, and the number of views that the get opens.
func (h *rowCacheTest) expectGet(key string, at shard.Revision, want string, views int) {
	h.t.Helper()
	before := h.views
	p := h.read(h.group, shard.Command{Kind: shard.KindGet, Key: []byte(key), Revision: at})
	if p.Err != nil || string(p.Result.Value) != want || p.Result.Found != (want != "") || h.views-before != views {
		h.t.Errorf("%q at %d: %+v from %d views, want %q from %d", key, at, p, h.views-before, want, views)
	}
}

func TestCachedRowsFollowWrites(t *testing.T) {
	const key = "\x02k"
	h := newRowCacheTest(t)
	first := h.write(h.group, key, "1").Result.Revision
	h.expectGet(key, 0, "1", 1)
	h.expectGet(key, 0, "1", 0)
	second := h.write(h.group, key, "2").Result.Revision
	h.expectGet(key, second, "2", 1)
	h.expectGet(key, first, "1", 1)
	h.expectGet(key, second, "2", 0)
	h.do(h.group, del(key))
	h.expectGet(key, 0, "", 1)
	h.write(h.group, key, "3")
	newest := h.write(h.group, key, "4").Result.Revision // its version number is that of the cached row
	h.expectGet(key, 0, "4", 1)

	h.group.setGCThreshold(t, h.write(h.group, "\x02c", "v").Result.Revision)
	if p := h.read(h.group, shard.Command{Kind: shard.KindGet, Key: []byte(key), Revision: newest}); !errors.Is(p.Err, shard.ErrCompacted) {
		t.Errorf("below the GC threshold: %+v", p)
	}
}

func TestRowOfAnOvertakenViewIsNotServed(t *testing.T) {
	h := newRowCacheTest(t)
	h.write(h.group, "\x02k", "old")
	h.onOpenView(func(n int) {
		if n == 1 {
			h.write(h.group, "\x02k", "new")
		}
	})
	h.expectGet("\x02k", 0, "old", 1)
	h.expectGet("\x02k", 0, "new", 1)
}

func TestCachedRowsEndWithASnapshot(t *testing.T) {
	h := newRowCacheTest(t)
	g, first := h.group, h.write(h.group, "\x02k", "old").Result.Revision
	h.expectGet("\x02k", 0, "old", 1)
	g.machine.InstallBegin()
	b := h.engine.NewBatch()
	b.PutVersion([]byte("\x02k"), first+1, storage.VersionHeader{KeyMeta: shard.KeyMeta{CreateRevision: first, Version: 2}}, []byte("new"))
	if err := h.engine.Commit(b); err != nil {
		t.Fatal(err)
	}
	g.machine.InstallEnd(new(*g.machine.(stateMachine).machine.State()))
	h.expectGet("\x02k", 0, "new", 1)
}

func TestRowCacheIsBounded(t *testing.T) {
	h := newRowCacheTest(t)
	h.store.rows.bytesMax = 2 * (cachedRowBytes + 1)
	for i, key := range []string{"\x02c", "\x02d", "\x02d", "\x02e"} {
		h.write(h.group, key, fmt.Sprint(i))
		h.expectGet(key, 0, fmt.Sprint(i), 1)
	}
	h.expectGet("\x02d", 0, "2", 0)
	h.expectGet("\x02c", 0, "0", 1)

	large := strings.Repeat("v", cachedValueBytesMax+1)
	h.write(h.group, "\x02f", large)
	h.expectGet("\x02f", 0, large, 1)
	h.expectGet("\x02d", 0, "2", 0)
}

func TestGetWithoutValueLeavesTheCacheWhole(t *testing.T) {
	const key = "\x02k"
	h := newRowCacheTest(t)
	written := h.write(h.group, key, "1").Result.Revision
	for _, views := range []int{1, 0} {
		p := h.read(h.group, shard.Command{Kind: shard.KindGet, Key: []byte(key), KeysOnly: true})
		if res := p.Result; !res.Found || res.Revision != written || res.Version != 1 || len(res.Value) > 0 {
			t.Errorf("a get without the value: %+v", p)
		}
		h.expectGet(key, 0, "1", views)
	}
}
