package storage

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

func compactToLastLevel(t *testing.T, e *Engine) {
	if err := e.db.Compact(t.Context(), dataLower, dataUpper, false); err != nil {
		t.Fatal(err)
	}
}

// bytesOfGet returns the size of the blocks that a get needs, which it reads unless they are cached.
func bytesOfGet(t *testing.T, e *Engine, key string) uint64 {
	v := e.NewView()
	defer v.Close()
	if _, _, found, err := v.Get(userKey(key), shard.MaxRevision); !found || err != nil {
		t.Fatal(found, err)
	}
	return v.it.Stats().InternalStats.BlockBytes
}

func TestGetsReadNoFiltersThatOutgrowTheCache(t *testing.T) {
	cputest.Long(t)
	const keys, filter = 100_000, 100_000 * filterBitsPerKey / 8
	for _, c := range []struct {
		lastLevel  bool
		cacheBytes int64
		want       filterUse
	}{
		{true, 4 * filter, allFilters}, {true, 5 * filter / 2, upperFilters},
		{false, 4 * filter, allFilters}, {false, 5 * filter / 2, noFilters},
	} {
		e := open(t, Config{})
		// The least budget would need three million keys.
		e.footprint.blocks, e.footprint.memtableSize = pebble.NewCache(c.cacheBytes), nil
		t.Cleanup(e.footprint.blocks.Unref)
		commit(t, e, func(b *Batch) {
			for i := range keys {
				b.PutVersion(userKey(fmt.Sprintf("%08d", i)), 1, VersionHeader{}, nil)
			}
		})
		mustFlush(t, e)
		if c.lastLevel {
			compactToLastLevel(t, e)
		}
		adjustFootprint(e, time.Second)
		read, use := bytesOfGet(t, e, "00001234"), e.footprint.filters.current()
		if use != c.want || (read > filter/2) != (c.want == allFilters) {
			t.Errorf("%+v: a get reads %d bytes, with the choice %d", c, read, use)
		}
	}
}

func TestGetsReadLittleOfALargeIndex(t *testing.T) {
	e := open(t, Config{})
	// Long keys make a large index of few blocks. Neighbours differ only at their ends, so Pebble cannot shorten them.
	key := func(i int) string {
		start := make([]byte, 1000)
		_, _ = rand.NewChaCha8([32]byte{byte(i / 64)}).Read(start)
		return fmt.Sprintf("%s%08d", start, i)
	}
	for rev := range shard.Revision(2) { // a single table would be moved, and not written anew
		commit(t, e, func(b *Batch) {
			for i := range 8000 {
				b.PutVersion(userKey(key(i)), 1+rev, VersionHeader{}, make([]byte, 400))
			}
		})
		mustFlush(t, e)
	}
	compactToLastLevel(t, e)
	if read := bytesOfGet(t, e, key(1234)); read > 64<<10 {
		t.Errorf("a get reads %d bytes", read)
	}
}

func TestReadsOfAKeyAreTheSameWithoutFilters(t *testing.T) {
	e, random := open(t, Config{}), rand.New(rand.NewPCG(1, 2))
	keys := []string{"a", "a\x00", "a\x00\x00", "a\x01", "b", "never", "z\xff"}
	const revisions = 40
	for rev := shard.Revision(1); rev <= revisions; rev++ {
		if key := keys[random.IntN(len(keys))]; key != "never" {
			commit(t, e, func(b *Batch) { b.PutVersion(userKey(key), rev, VersionHeader{Tombstone: rev%3 == 0}, nil) })
		}
		if rev%15 == 0 {
			mustFlush(t, e)
		}
	}
	with, without := e.NewView(), e.NewView()
	defer with.Close()
	defer without.Close()
	without.filters = noFilters
	for range 1000 {
		key, at := userKey(keys[random.IntN(len(keys))]), shard.Revision(1+random.IntN(revisions))
		read := func(v *View) string {
			return fmt.Sprintln(v.Row(key, at)) + fmt.Sprintln(v.KeyMeta(key)) + fmt.Sprintln(v.VersionAt(key, at)) +
				fmt.Sprintln(v.Versions(key, revisions)) + fmt.Sprintln(v.RangeCost(userSpan("a", "z"), at, revisions))
		}
		if got, want := read(without), read(with); got != want {
			t.Fatalf("%q at %d:\n%swant\n%s", key, at, got, want)
		}
	}
}
