package storage

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/kiloraft/kiloraft/storage/internal/disk"
)

// LargeKey is a key with the size of tables that hold nothing but its versions, and of their values in blob files.
type LargeKey struct {
	Key   []byte // full key
	Bytes uint64
}

// LargestKeys returns the keys that fill most tables alone, the largest first, at most n. It reads
// no table: a key whose versions take much of a disk fills whole ones, and the manifest has the
// first and the last key of each. It allocates memory for all tables, so call it only for a person
// who asks.
func (e *Engine) LargestKeys(n int) ([]LargeKey, error) {
	sizes := map[string]uint64{}
	err := disk.WithFiles(e.db, func(files disk.LSMFiles) error {
		for _, t := range files.Tables {
			key, revision, err := parseDataKey(t.First)
			if err != nil || revision == 0 {
				continue // a local record, the end of a range tombstone, or a record of the meta shard
			}
			if other, _, err := parseDataKey(t.Last); err == nil && bytes.Equal(key, other) {
				sizes[string(key)] += t.Bytes
			}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	keys := make([]LargeKey, 0, len(sizes))
	for key, size := range sizes { //order-free: sorted below
		keys = append(keys, LargeKey{[]byte(key), size})
	}
	slices.SortFunc(keys, func(a, b LargeKey) int { return cmp.Or(cmp.Compare(b.Bytes, a.Bytes), bytes.Compare(a.Key, b.Key)) })
	return keys[:min(n, len(keys))], nil
}
