package storage

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/kiloraft/kiloraft/shard"
)

// Some of the batches are too large for a memtable, so Pebble reads their buffers until the next flush.
func TestRecycledBuffersChangeNoEarlierBatch(t *testing.T) {
	e := open(t, Config{MemoryBytes: 64 << 20})
	const valueBytes = 100 << 10
	sizes := []int{15, 12, 45, 15, 30, 1, 45, 12}
	each := func(batch int, use func(key, value []byte)) {
		for i := range sizes[batch] {
			use(userKey(fmt.Sprint(batch, "/", i)), bytes.Repeat([]byte{byte(batch), byte(i)}, valueBytes/2))
		}
	}
	for batch := range sizes {
		commit(t, e, func(b *Batch) {
			each(batch, func(key, value []byte) { b.PutVersion(key, 5, VersionHeader{}, value) })
		})
	}
	v := e.NewView()
	defer v.Close()
	for batch := range sizes {
		each(batch, func(key, want []byte) {
			if got, _, _, err := v.Get(key, shard.MaxRevision); err != nil || !bytes.Equal(got, want) {
				t.Errorf("%q has %d bytes that begin with %.2x: %v", key, len(got), got, err)
			}
		})
	}
}
