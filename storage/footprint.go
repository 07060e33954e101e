package storage

import (
	"context"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kiloraft/kiloraft/storage/internal/disk"
	"github.com/kiloraft/kiloraft/storage/internal/sizing"
)

// footprintIntervalMin is the least time between two samples.
const footprintIntervalMin = 900 * time.Millisecond

// Replicas write the same bytes, and all nodes take their samples at the same moments. A quorum hides the pause of one
// node's flush only if the others do not flush at that time. So a planned flush waits for a random time of up to
// flushDelayMax. It still begins before the next sample, until which the memtable has room.
const flushDelayMax = 750 * time.Millisecond

// varyMemtableSize makes the largest memtable up to a sixteenth smaller. Under a heavy load, Pebble flushes whenever a
// memtable of that size is full. If all replicas had the same size, they would flush at the same time, and no quorum
// would hide the pause.
func varyMemtableSize(o *pebble.Options) {
	o.MemTableSize = max(o.MemTableSize-rand.N(o.MemTableSize/16), sizing.MemtableBytesMin)
}

// footprint is the state of AdjustFootprint.
type footprint struct {
	mu           sync.Mutex
	blocks       *pebble.Cache      // nil if the engine is simulated or closed
	memtableSize *disk.MemtableSize // nil: memtables are left to Pebble

	flushDelay func() time.Duration
	closing    context.Context // ends the delay of a flush
	close      context.CancelFunc

	memtables sizing.Memtables
	cache     sizing.Cache
	filters   filterChoice
	sampledAt time.Duration
	written   uint64 // to the WAL until then

	files fileChecks
}

// AdjustFootprint fits the memtables, the block cache and the WALs of e to its data and its load. Call it at least once
// a second, with the time of a monotonic clock. Without it they grow to their budgets and stay there. It does not wait,
// and is safe for concurrent use. A failure goes to Config.Fatal.
//
// It also looks for files that another program has deleted (missing_files.go).
func AdjustFootprint(e *Engine, now time.Duration) {
	f := &e.footprint
	idle := f.mu.TryLock()
	if !idle {
		return
	}
	if f.blocks == nil || now-f.sampledAt < footprintIntervalMin || e.failed.Load() != nil {
		f.mu.Unlock()
		return
	}
	go func() {
		defer f.mu.Unlock()
		f.adjustLocked(e, now)
	}()
}

// adjustLocked may wait for the delay of a flush, and for a few syncs.
func (f *footprint) adjustLocked(e *Engine, now time.Duration) {
	m := e.db.Metrics()
	if err := f.files.run(e, m, now); err != nil {
		return
	}
	f.filters.update(e.db, m, f.blocks.MaxSize())
	sample := f.sample(m, now)
	f.trimCache(m, f.cache.Keep(sample))
	if f.memtableSize == nil {
		return
	}
	sample.DiskIsShort = !e.diskHasRoomForFlush()
	plan := f.memtables.Plan(sample)
	e.fs.Reuse.BytesMax.Store(plan.WALBytesMax)
	f.memtableSize.SetNext(plan.MemtableBytes)
	if plan.Action == sizing.Leave {
		return
	}
	select {
	case <-time.After(f.flushDelay()):
	case <-f.closing.Done():
		return
	}
	// Pebble syncs the old WAL of a flush while all commits wait. If the disk hangs, this sync hangs in its place, and
	// the node can still hand its leaders over.
	if err := e.syncWAL(); err != nil {
		return
	}
	if plan.Action == sizing.Shrink {
		b := f.memtableSize.RotatingBatch()
		if _, err := e.apply(b, false); err != nil {
			return
		}
		b.Close()
	}
	beginFlush(e.db, e.fail)
}

func (f *footprint) sample(m *pebble.Metrics, now time.Duration) sizing.Sample {
	s := sizing.Sample{
		Elapsed:        now - f.sampledAt,
		Written:        int64(m.WAL.BytesIn - f.written),
		Memtables:      m.MemTable.Count,
		MemtableBytes:  int64(m.MemTable.Size),
		UnflushedBytes: int64(m.WAL.Size),
		Flushes:        m.Flush.Count,
		Flushing:       m.Flush.NumInProgress > 0,
		CacheBytes:     m.BlockCache.Size,
		TableBytes:     tableBytes(m) - int64(m.BlobFiles.LiveSize),
		BlobBytes:      int64(m.BlobFiles.LiveSize),
		Sublevels:      int(m.Levels[0].Sublevels),
	}
	if m.MemTable.ZombieCount == 1 { // further ones are held by iterators, and no flush frees them
		s.RecycledBytes = int64(m.MemTable.ZombieSize)
	}
	f.sampledAt, f.written = now, m.WAL.BytesIn
	return s
}

// trimCache evicts the blocks beyond keptBytes. The reservation does not last: memtables are reserved from the same
// cache, so the next large one would leave no room for blocks.
func (f *footprint) trimCache(m *pebble.Metrics, keptBytes int64) {
	surplus := f.blocks.MaxSize() - int64(m.MemTable.Size+m.MemTable.ZombieSize) - keptBytes
	if keptBytes < m.BlockCache.Size && surplus > 0 {
		release := f.blocks.Reserve(int(surplus))
		release()
	}
}

func (f *footprint) start(db *pebble.DB, o *pebble.Options) {
	f.blocks, f.memtableSize = o.Cache, disk.NewMemtableSize(db)
	f.flushDelay = func() time.Duration { return rand.N(flushDelayMax) }
	f.closing, f.close = context.WithCancel(context.Background())
	f.memtables.Ceiling = int64(o.MemTableSize)
	f.filters.update(db, db.Metrics(), f.blocks.MaxSize())
}

func (f *footprint) stop() {
	if f.close != nil { // it is nil if the engine is simulated
		f.close()
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.blocks = nil
}
