package replica

import (
	"bytes"
	"math"
	"sync"

	"github.com/hashicorp/golang-lru/v2/simplelru"

	"github.com/kiloraft/kiloraft/shard"
)

// rowCache serves the gets of keys that were written lately. These are the slowest to read from the store: they have versions
// in every level, and a view seeks in all of them.
//
// A get adds the row that its view has returned, and a watch with previous values that of an event. Writes leave the cache alone. A row counts only while recentKeys has the same
// KeyMeta for its key: no two puts of a key have the same create revision and version number.
//
// Invariant: a row that get returns was visible in a view, and is the key's last applied write. So a view that was opened
// at that moment would return it, too.
type rowCache struct {
	bytesMax int

	mu    sync.Mutex
	rows  *simplelru.LRU[keyDigest, shard.Row] // without keys; values never change
	bytes int
	uses  int // hits and new rows since the last trim
}

const (
	// cachedValueBytesMax keeps a few large values from displacing all others. Their seek costs little beside their copy.
	cachedValueBytesMax = 4 << 10
	// cachedRowBytes is the memory of a row besides its value.
	cachedRowBytes = 200
	// rowBytesUntrimmed are not worth a trim.
	rowBytesUntrimmed = 1 << 20
)

func (c *rowCache) init(bytesMax int) {
	c.bytesMax = bytesMax
	c.clearLocked()
}

func (c *rowCache) clearLocked() {
	c.bytes = 0
	c.rows, _ = simplelru.NewLRU(math.MaxInt, func(_ keyDigest, row shard.Row) { c.bytes -= cachedRowBytes + len(row.Value) }) // the size is valid
}

// rowLookup is what a get has found out before its view was opened.
type rowLookup struct {
	digest keyDigest
	recent shard.KeyMeta // of the key's last write; zero if that is unknown, or a delete
	row    shard.Row     // its revision is 0 if the get needs a view
}

// get looks for the row of a key at a revision; 0: the newest one. recent belongs to the replica that serves the get.
func (c *rowCache) get(recent *keyCache, key []byte, at shard.Revision) (l rowLookup) {
	l.digest = digestOf(key)
	_, meta, known := recent.lookUp(l.digest)
	if !known || meta.Version == 0 {
		return l
	}
	l.recent = meta
	c.mu.Lock()
	defer c.mu.Unlock()
	if row, _ := c.rows.Get(l.digest); row.KeyMeta == meta && (at == 0 || row.Revision <= at) {
		l.row = row
		c.uses++
	}
	return l
}

// add copies the row that a view has returned after l, unless no later get could use it.
func (c *rowCache) add(l *rowLookup, row shard.Row) {
	if l.recent.Version == 0 || row.KeyMeta != l.recent || len(row.Value) > cachedValueBytesMax {
		return
	}
	row.Key, row.Value = nil, bytes.Clone(row.Value)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.setLocked(l.digest, row)
}

// replace returns the put that an applied put has replaced, or nil if its row is not cached. It keeps the new value for the next
// event of the key. So a watch of keys that are updated often reads no previous value from the store.
func (c *rowCache) replace(e *shard.Event) (previous *shard.Event) {
	if e.Deleted() {
		return nil
	}
	digest := digestOf(e.Key)
	c.mu.Lock()
	defer c.mu.Unlock()
	if row, _ := c.rows.Peek(digest); row.CreateRevision == e.CreateRevision && row.Version+1 == e.Version {
		previous = &shard.Event{EventPosition: shard.EventPosition{Revision: row.Revision, Key: e.Key}, KeyMeta: row.KeyMeta, Value: row.Value}
	}
	if len(e.Value) <= cachedValueBytesMax {
		c.setLocked(digest, shard.Row{Value: bytes.Clone(e.Value), Revision: e.Revision, KeyMeta: e.KeyMeta})
	}
	return previous
}

func (c *rowCache) setLocked(digest keyDigest, row shard.Row) {
	c.uses++
	c.rows.Remove(digest)
	c.rows.Add(digest, row)
	for c.bytes += cachedRowBytes + len(row.Value); c.bytes > c.bytesMax; {
		c.rows.RemoveOldest()
	}
}

// trim keeps one row for each use since the last call, if that frees most rows. These include all that were used.
// They move to a new map, because a map never shrinks.
func (c *rowCache) trim() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if old := c.rows; c.bytes > rowBytesUntrimmed && old.Len() > 2*c.uses {
		c.clearLocked()
		for _, digest := range old.Keys()[old.Len()-c.uses:] {
			row, _ := old.Peek(digest)
			c.setLocked(digest, row)
		}
	}
	c.uses = 0
}
