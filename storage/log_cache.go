package storage

import (
	"sync"

	"go.etcd.io/raft/v3/raftpb"
)

// recentEntries are the newest entries of one log. They are kept in memory because
// followers and the state machine read what was just written.
//
// Slices that are handed out alias entries. So an element is never changed: removing
// entries from the front re-slices, an append writes behind all that was handed out, and an
// overwrite moves to a new array.
//
// Invariants: the entries have no gap and end at the log's last entry, if there are any.
// Entries from index pinned on (if not 0) may not be in the engine yet, and are not
// evicted. Neither are those from index kept on (if not 0), which only a journal has.
type recentEntries struct {
	mu      sync.Mutex // the group's turn against evictions in favour of other logs
	entries []*raftpb.Entry
	first   uint64 // the index of entries[0], whose memory is rarely in a processor's cache
	removed int    // number of elements of entries' array before its first
	pinned  uint64
	kept    uint64
}

// EntryOverhead is the memory that an entry takes besides its data, in bytes.
const EntryOverhead = 128

// append adds and pins entries. They replace those that they overwrite. It returns their
// size in memory.
func (r *recentEntries) append(entries []*raftpb.Entry) (bytes int64) {
	first := entries[0].GetIndex()
	r.mu.Lock()
	defer r.mu.Unlock()
	switch n := len(r.entries); {
	case n == 0 || first <= r.first:
		r.entries, r.first, r.removed = append([]*raftpb.Entry(nil), entries...), first, 0
	case first == r.first+uint64(n):
		if n+len(entries) > cap(r.entries) {
			r.removed = 0 // the append below moves to a new array
		}
		r.entries = append(r.entries, entries...)
	default:
		keep := first - r.first
		r.entries, r.removed = append(r.entries[:keep:keep], entries...), 0
	}
	r.pinLocked(first)
	return memoryOf(entries)
}

func memoryOf(entries []*raftpb.Entry) (bytes int64) {
	for i := range entries {
		bytes += int64(len(entries[i].Data)) + EntryOverhead
	}
	return bytes
}

// extend adds entries after the last one, and does not pin them.
func (r *recentEntries) extend(entries []*raftpb.Entry) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.entries) == 0 {
		r.first = entries[0].GetIndex()
	}
	if n := len(r.entries) + len(entries); n > cap(r.entries) {
		r.entries, r.removed = append(make([]*raftpb.Entry, 0, 2*n+6), r.entries...), 0
	}
	r.entries = append(r.entries, entries...)
}

func (r *recentEntries) keepFrom(index uint64) {
	r.mu.Lock()
	r.kept = index
	r.mu.Unlock()
}

func (r *recentEntries) pin(first uint64) {
	r.mu.Lock()
	r.pinLocked(first)
	r.mu.Unlock()
}

func (r *recentEntries) pinLocked(first uint64) {
	if r.pinned == 0 || first < r.pinned {
		r.pinned = first
	}
}

func (r *recentEntries) unpin() {
	r.mu.Lock()
	r.pinned = 0
	r.mu.Unlock()
}

func (r *recentEntries) term(i uint64) (uint64, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.entries) == 0 || i < r.first || i >= r.first+uint64(len(r.entries)) {
		return 0, false
	}
	return r.entries[i-r.first].GetTerm(), true
}

// slice returns the entries of [lo, hi) that are in memory, and the index of the first one.
// If some are missing, they are the first ones.
func (r *recentEntries) slice(lo, hi uint64) (entries []*raftpb.Entry, from uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.entries) == 0 {
		return nil, hi
	}
	if from = max(lo, r.first); from >= hi {
		return nil, hi
	}
	i, j := from-r.first, hi-r.first
	return r.entries[i:j:j], from
}

// truncateTo removes the entries up to index, because the log was truncated.
func (r *recentEntries) truncateTo(index uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.removeTo(index)
}

// evictTo removes the entries up to index to free memory, except for pinned and kept ones.
func (r *recentEntries) evictTo(index uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.pinned > 0 && index >= r.pinned {
		index = r.pinned - 1
	}
	if r.kept > 0 {
		index = min(index, r.kept-1)
	}
	r.removeTo(index)
}

func (r *recentEntries) removeTo(index uint64) {
	if len(r.entries) == 0 || index < r.first {
		return
	}
	n := int(min(index-r.first+1, uint64(len(r.entries))))
	r.entries = r.entries[n:]
	r.first += uint64(n)
	r.removed += n
	switch {
	case len(r.entries) == 0:
		r.entries, r.removed = nil, 0
	case r.removed > len(r.entries):
		// The removed entries live as long as their array. Leave it when they are the
		// larger part.
		r.entries, r.removed = append([]*raftpb.Entry(nil), r.entries...), 0
	}
}

func (r *recentEntries) clear() {
	r.mu.Lock()
	r.entries, r.removed, r.pinned = nil, 0, 0
	r.mu.Unlock()
}

// entryCache bounds the memory of the recent entries of all logs. It holds the runs in the
// order of their commits, and evicts the oldest first. A run whose entries were truncated
// or overwritten counts until its turn comes, so bytes is an upper bound. It includes the journals.
//
// Lock order: mu is not held while a log's lock is taken.
type entryCache struct {
	budget int64

	mu      sync.Mutex
	runs    []cachedRun // runs[head:], oldest first
	head    int
	aged    int // the oldest so many runs were there at the last trim
	expired int // the oldest so many are evicted whatever the budget
	bytes   int64
}

// cachedRun is the set of entries that one append added to a log's recent entries.
type cachedRun struct {
	log   *Log
	upTo  uint64
	bytes int64
}

// runsPerPass is the number of runs that are evicted between two looks at the budget.
const runsPerPass = 16

// admit adds a run whose entries are in the engine now. It unpins them, and evicts old runs
// while the cache is over its budget.
func (c *entryCache) admit(run cachedRun) {
	run.log.recent.unpin()
	c.mu.Lock()
	c.runs = append(c.runs, run)
	c.bytes += run.bytes
	c.unlockAndEvict()
}

// charge adds memory that a journal has taken, or freed if bytes is negative.
func (c *entryCache) charge(bytes int64) {
	c.mu.Lock()
	c.bytes += bytes
	c.unlockAndEvict()
}

// TrimEntryCache evicts the entries that were cached at its last call. Only a follower that is far behind still needs
// them, and gets them from the disk. It is safe for concurrent use.
func TrimEntryCache(e *Engine) {
	c := &e.entryCache
	c.mu.Lock()
	c.expired, c.aged = c.aged, len(c.runs)-c.head
	c.unlockAndEvict()
}

func (c *entryCache) mustEvictLocked() bool {
	return c.expired > 0 || (c.bytes > c.budget && c.head < len(c.runs))
}

func (c *entryCache) unlockAndEvict() {
	over := c.mustEvictLocked()
	c.mu.Unlock()
	for over {
		var victims [runsPerPass]cachedRun
		var n int
		n, over = c.takeOldest(victims[:])
		for _, v := range victims[:n] {
			v.log.recent.evictTo(v.upTo)
		}
	}
}

// takeOldest removes runs until the rest may stay or victims is full. more reports whether
// further runs must go.
func (c *entryCache) takeOldest(victims []cachedRun) (n int, more bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for n < len(victims) && c.mustEvictLocked() {
		victims[n] = c.runs[c.head]
		c.bytes -= c.runs[c.head].bytes
		c.runs[c.head] = cachedRun{}
		c.head++
		c.aged, c.expired = max(c.aged-1, 0), max(c.expired-1, 0)
		n++
	}
	if c.head > len(c.runs)/2 {
		rest := copy(c.runs, c.runs[c.head:])
		clear(c.runs[rest:])
		c.runs, c.head = c.runs[:rest], 0
		if rest < cap(c.runs)/8 {
			c.runs = append([]cachedRun(nil), c.runs...)
		}
	}
	return n, c.mustEvictLocked()
}
