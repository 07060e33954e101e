package machine

import (
	"testing"

	"github.com/kiloraft/kiloraft/shard"
)

type mapCache map[string]shard.Row

func (c mapCache) Clear() { clear(c) }

func (c mapCache) Set(key []byte, revision shard.Revision, meta shard.KeyMeta) {
	c[string(key)] = shard.Row{Revision: revision, KeyMeta: meta}
}

func (c mapCache) Get(key []byte) (shard.Revision, shard.KeyMeta, bool) {
	row, known := c[string(key)]
	return row.Revision, row.KeyMeta, known
}

// The cache has the writes of the turn, may lose them, and keeps none that is rolled back.
func TestKeyCacheWithinATurn(t *testing.T) {
	b, cache := newFixture(t, userState()), mapCache{}
	defer b.close()
	b.m.Recent = cache
	put := shard.Command{Kind: shard.KindPut, Key: []byte("\x02m")}
	b.must(operation(101, 2, put))
	b.must(operation(102, 2, put))
	if n := len(b.m.turn.versions.versions); n != 0 {
		t.Errorf("%d versions were read from the batch", n)
	}
	cache.Clear()
	b.must(operation(103, 2, put))
	if got := cache["\x02m"]; got.Revision != 103 || got.KeyMeta != (shard.KeyMeta{CreateRevision: 101, Version: 3}) {
		t.Errorf("after three puts: %+v", got)
	}
	if _, err := b.more([]byte("nonsense")); err == nil || len(cache) != 0 {
		t.Errorf("after the error %v the cache has %v", err, cache)
	}
}
