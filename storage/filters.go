package storage

import (
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
)

// A table has one bloom filter, which Pebble reads whole: a megabyte for a large table of small keys. It saves at most
// the read of one block. So filters pay only while they stay in the block cache, and views use as many as fit.
// The last level's go first: they are nine tenths of all, and help only with keys that it does not have.
type filterUse int32

const (
	allFilters   filterUse = iota // Pebble's default is the next one, but every put of a new key looks for it
	upperFilters                  // of the levels above the last
	noFilters
)

const (
	filterBitsPerKey = 10
	// Filters may take 1/filterCacheFraction of the cache. That is half of what two full memtables leave of it.
	filterCacheFraction = 3
	// guessedEntryBytes is the size of an entry in a table whose statistics Pebble has not loaded yet.
	guessedEntryBytes = 64
	// The filters are counted again when the tables have grown or shrunk by 1/recountFraction.
	recountFraction = 16
)

// filterChoice decides which filters new views use. The lock of footprint guards its fields, except use.
type filterChoice struct {
	use atomic.Int32 // a filterUse

	// As of the last count.
	tables  levelBytes
	guessed bool
}

// levelBytes is a size in the last level, and in all above it.
type levelBytes struct{ upper, last int64 }

func (b *levelBytes) add(level int, bytes int64) {
	if level == lastLevel {
		b.last += bytes
	} else {
		b.upper += bytes
	}
}

func (b levelBytes) isNear(other levelBytes) bool {
	near := func(x, y int64) bool { return max(x-y, y-x) <= y/recountFraction }
	return near(b.upper, other.upper) && near(b.last, other.last)
}

func (c *filterChoice) current() filterUse { return filterUse(c.use.Load()) }

// update chooses anew if the tables have changed much. It reads no file.
func (c *filterChoice) update(db *pebble.DB, m *pebble.Metrics, cacheBytes int64) {
	var tables levelBytes
	for level := range m.Levels {
		tables.add(level, m.Levels[level].TablesSize)
	}
	loaded := m.Table.InitialStatsCollectionComplete && m.Table.PendingStatsCollectionCount == 0
	if tables.isNear(c.tables) && (!c.guessed || !loaded) {
		return
	}
	levels, err := db.SSTables()
	if err != nil {
		return // any choice is correct, and the next call tries again
	}
	filters, guessed := filterBytes(levels)
	c.tables, c.guessed = tables, guessed
	use := noFilters
	switch {
	case filters.upper+filters.last <= cacheBytes/filterCacheFraction:
		use = allFilters
	case filters.upper <= cacheBytes/filterCacheFraction:
		use = upperFilters
	}
	c.use.Store(int32(use))
}

// filterBytes estimates the size of the filters. It is too high where a table has many versions of a key.
func filterBytes(levels [][]pebble.SSTableInfo) (filters levelBytes, guessed bool) {
	for level, tables := range levels {
		for i := range tables {
			entries := tables[i].TableStats.NumEntries
			if entries == 0 {
				entries, guessed = tables[i].Size/guessedEntryBytes, true
			}
			filters.add(level, int64(entries*filterBitsPerKey/8))
		}
	}
	return filters, guessed
}

// seekKey moves the iterator to v.key, or to the next older version of the same key. The iterator then ends with the
// key's versions.
func (v *View) seekKey() bool {
	if v.filters != noFilters {
		return v.it.SeekPrefixGE(v.key)
	}
	// Pebble has no prefix seek without filters. The bound keeps a plain one from walking over deleted neighbours.
	prefix := v.key[:comparer.Split(v.key)]
	v.keyEnd = comparer.ImmediateSuccessor(v.keyEnd[:0], prefix)
	v.it.SetBounds(prefix, v.keyEnd)
	v.bounded = true
	return v.it.SeekGE(v.key)
}
