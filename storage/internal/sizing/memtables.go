package sizing

import (
	"math"
	"time"
)

const mib = 1 << 20

// MemtableBytesMin is the size of a memtable under the lightest load.
const MemtableBytesMin = 4 * mib

const (
	// rateSmoothing is the time constant of the write rate's moving average.
	rateSmoothing = 4 * time.Second
	// From busyBytesPerSecond on memtables take their whole budget. Most log entries and records of the journal are then
	// deleted before a flush.
	busyBytesPerSecond = 4 * mib

	// Every second flush causes a compaction, which may rewrite all tables of a small store. So the time to fill a
	// memtable grows by a second for each tableBytesPerSecond. Blob files are rewritten far less often.
	fillTimeMin, fillTimeMax = 5 * time.Second, time.Minute
	tableBytesPerSecond      = 384 << 10
	blobBytesPerSecond       = 128 * mib

	// shrinkDelayMin is the least time for which memtables are too large before they shrink.
	shrinkDelayMin = 20 * time.Second
	// sublevelsMax is the depth of L0 from which no flush is added: compactions are behind, or wait for disk space.
	sublevelsMax = 10

	// Pebble keeps four WALs and a memtable for reuse, and a flush replaces one of each. After a burst purgeFlushes
	// replace the large ones, also without writes. The first two may be those of the shrinking itself.
	purgeFlushes  = 6
	purgeInterval = 15 * time.Second
)

// Sample is the state of an engine. Sizes are in bytes.
type Sample struct {
	Elapsed time.Duration // since the last sample; positive
	Written int64         // to the WAL since the last sample

	Memtables      int64 // that are not flushed, with the mutable one
	MemtableBytes  int64 // their capacity
	UnflushedBytes int64 // in their WALs
	RecycledBytes  int64 // capacity of the memtable that waits for reuse
	Flushes        int64 // since the start
	Flushing       bool

	CacheBytes            int64
	TableBytes, BlobBytes int64
	Sublevels             int
	DiskIsShort           bool // the WALs must keep the space that they have
}

// Action is what is done to the mutable memtable.
type Action int

// The actions.
const (
	Leave  Action = iota
	Flush         // its successor may have the same size
	Shrink        // flush it, and give its successor the planned size
)

// Plan is a decision of Memtables.
type Plan struct {
	Action        Action
	MemtableBytes int64 // of the next memtable
	WALBytesMax   int64 // a larger WAL is not reused; 0: all are
}

// Memtables sizes memtables by the write rate and the size of the store.
type Memtables struct {
	Ceiling int64 // Pebble's MemTableSize; at least MemtableBytesMin

	bytes      int64         // the planned size
	rate       float64       // bytes per second
	oversized  time.Duration // for how long a smaller size would have been ample
	flushes    int64         // of the last sample
	sinceFlush time.Duration
	purgedAt   int64 // the count of flushes at which a burst's WALs are gone
}

// Plan takes the next sample.
func (m *Memtables) Plan(s Sample) Plan {
	m.observe(s)
	fill := fillTime(s)
	needed := int64(m.rate * fill.Seconds())
	if m.rate >= busyBytesPerSecond {
		needed = m.Ceiling
	}
	m.bytes = max(m.bytes, m.roundUp(needed))
	m.oversized += s.Elapsed
	if m.roundUp(needed+needed/8) >= m.bytes {
		m.oversized = 0
	}

	var plan Plan
	switch {
	case s.Flushing || s.Sublevels >= sublevelsMax: // a further flush could stall writes
	case m.oversized >= max(fill, shrinkDelayMin) && !s.DiskIsShort:
		plan.Action = m.shrink(s, m.roundUp(needed))
	case m.isFull(s) || m.purgeIsDue(s):
		plan.Action = Flush
	}
	plan.MemtableBytes = m.bytes
	if m.bytes < m.Ceiling && !s.DiskIsShort {
		plan.WALBytesMax = m.bytes + m.bytes/2
	}
	return plan
}

func (m *Memtables) observe(s Sample) {
	weight := 1 - math.Exp(-s.Elapsed.Seconds()/rateSmoothing.Seconds())
	m.rate += weight * (float64(s.Written)/s.Elapsed.Seconds() - m.rate)
	m.sinceFlush += s.Elapsed
	if s.Flushes != m.flushes {
		m.flushes, m.sinceFlush = s.Flushes, 0
	}
	if s.Memtables == 1 { // Pebble may have enlarged it, for a burst or a large batch
		m.bytes = max(m.bytes, m.roundUp(s.MemtableBytes))
	}
}

// fillTime returns the time whose writes a memtable should hold.
func fillTime(s Sample) time.Duration {
	seconds := s.TableBytes/tableBytesPerSecond + s.BlobBytes/blobBytesPerSecond
	return min(max(time.Duration(seconds)*time.Second, fillTimeMin), fillTimeMax)
}

// roundUp returns 4, 6, 8, 12, 16, ... MiB. Pebble reuses a memtable only for one of the same size.
func (m *Memtables) roundUp(bytes int64) int64 {
	size := int64(MemtableBytesMin)
	for size < min(bytes, m.Ceiling) {
		size *= 2
	}
	if size > MemtableBytesMin && size/4*3 >= bytes {
		size = size / 4 * 3
	}
	return min(size, m.Ceiling)
}

func (m *Memtables) shrink(s Sample, bytes int64) Action {
	if m.bytes > 2*bytes {
		m.purgedAt = s.Flushes + purgeFlushes
	}
	m.bytes, m.oversized = bytes, 0
	if s.MemtableBytes <= bytes {
		return Leave
	}
	return Shrink
}

// isFull reports whether a small memtable is nearly full, or has overflowed. Pebble would collect such memtables until
// they have half of the ceiling.
func (m *Memtables) isFull(s Sample) bool {
	nearlyFull := s.UnflushedBytes+int64(m.rate) >= m.bytes/8*7 // by the next sample; the rest is for the skiplist
	return m.bytes < m.Ceiling/2 && (nearlyFull || s.MemtableBytes >= 2*m.bytes)
}

func (m *Memtables) purgeIsDue(s Sample) bool {
	leftOver := s.Flushes < m.purgedAt || s.RecycledBytes > m.bytes
	return leftOver && m.bytes < m.Ceiling && m.sinceFlush >= purgeInterval && !s.DiskIsShort
}
