package storage

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/internal/env/memory"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage/encryption"
	"github.com/kiloraft/kiloraft/storage/internal/disk"
	"github.com/kiloraft/kiloraft/storage/internal/journal"
)

// Engine is an open store. It is safe for concurrent use, except for Close.
type Engine struct {
	key *encryption.Key // nil: the store is plain

	cfg         Config        // its FS is the caller's with health checks and the ballast
	fs          *disk.WALFS   // cfg.FS with WAL files that are written ahead
	ballast     *disk.Ballast // nil if simulated
	live        *liveCopies   // nil without Config.LiveCopies
	compactions disk.CompactionScheduler
	blobs       blobPolicy
	upkeep      blobUpkeep
	footprint   footprint
	db          *pebble.DB
	lock        *pebble.Lock
	gate        *clusterversion.Gate
	raising     sync.Mutex // held while the minimum rises, and while a copy with the minimum is made
	entryCache  entryCache
	progress    progressIndex
	// sstOptions are db's options with defaults filled in, for the SST files of imports.
	sstOptions    *pebble.Options
	memtableBytes uint64 // of the largest memtable; set with sstOptions

	failed   atomic.Pointer[error] // the first failure; set once
	reported chan struct{}         // closed when Config.Fatal has returned

	stalls     disk.StallDetector
	directory  disk.DirectoryFS
	condemning sync.Once
	cut        string // see AcceptedDamage

	position positions

	commits atomic.Uint64
	records atomic.Uint64 // in these commits
	imports atomic.Uint64 // counts imports, to name their files
	excises exciseTracker
	leases  leaseIndex
	dead    deadSpans
	copies  atomic.Pointer[setAsideSize]

	syncTimes   interface{ Write(*dto.Metric) error } // Pebble's histogram; nil if simulated
	commitTimes prometheus.Histogram                  // of commits without a sync, in nanoseconds; nil if simulated

	syncWaiters []*syncWaiter // by lane modulo len; none if simulated
	waitersDone sync.WaitGroup

	sim simulatedSync // if simulated
}

func newEngine(cfg Config) *Engine {
	e := &Engine{cfg: cfg, reported: make(chan struct{}), gate: clusterversion.NewGate(clusterversion.State{Newest: cfg.NewestVersion})}
	if !cfg.Simulated {
		e.stalls.Log, e.stalls.Fail = cfg.Logger, e.failUnlogged
		e.directory.FS, e.directory.Await = disk.OptionalLinksFS{FS: cfg.FS}, e.awaitDirectory
		watched := e.stalls.Watch(&e.directory) // so a wait counts as a stall
		patient := disk.WaitForDescriptors(watched, cfg.Logger)
		e.cfg.FS, e.ballast = disk.WithBallast(patient, cfg.Dir, cfg.Logger)
	}
	e.fs = &disk.WALFS{FS: e.cfg.FS, Dir: cfg.Dir, Stalls: &e.stalls}
	if cfg.LiveCopies {
		linger := &disk.LingerFS{FS: e.cfg.FS, Dir: cfg.Dir}
		e.fs.FS, e.live = linger, &liveCopies{points: disk.CopyPoints{FS: linger, Recorder: &e.fs.Recorder}, gate: e.gate}
		e.fs.Reuse.Lingers = true
	}
	e.entryCache.budget = memory.Divide(cfg.MemoryBytes).EntryCache
	e.dead.writes.bytesMax = int(memory.Divide(cfg.MemoryBytes).WriteLog)
	e.progress.byShard = make(map[shard.ID]journal.Progress)
	e.blobs.gate, e.blobs.ageMin, e.upkeep.policy = e.gate, cfg.blobAgeMin, &e.blobs
	e.sim.changed.L = &e.sim.background
	if cfg.Simulated {
		e.sim.queue = cfg.Env.NewQueue("storage sync")
	}
	return e
}

func (e *Engine) pebbleOptions() *pebble.Options {
	var o *pebble.Options
	checked := &disk.BlobFS{FS: e.fs, Damaged: e.damagedBlobFile, ReadAheadBytes: e.cfg.MemoryBytes / 2}
	guarded := &compactionFS{FS: checked, engine: e}
	if e.cfg.Simulated {
		o = simulatedOptions()
		o.FS = checked
	} else {
		capacity, _ := e.DiskSpace()
		o = serverOptions(e.cfg.MemoryBytes, capacity)
		varyMemtableSize(o)
		o.FS = guarded
		e.compactions.DiskHasRoom, e.compactions.RewritesAreBehind = e.diskHasRoomForBacklog, e.blobs.observe
		o.Experimental.CompactionScheduler = &e.compactions
		o.MaxOpenFiles = e.cfg.TablesOpenMax
	}
	if e.cfg.AcceptLoss {
		// Pebble must read no table by itself: a corrupt one would end the process before the pardon. So writes cannot
		// wait for compactions either.
		o.DisableAutomaticCompactions, o.DisableTableStats, o.L0StopWritesThreshold = true, true, 1<<20
	}
	o.MaxManifestFileSize = e.cfg.ManifestBytesMax
	e.blobs.configure(o)
	e.memtableBytes = o.MemTableSize
	o.Logger = pebbleLogger{e}
	o.EventListener = &pebble.EventListener{
		BackgroundError: e.backgroundError,
		ManifestCreated: e.fs.Recorder.SwitchManifest,
		TableIngested:   e.position.noteIngest,
		DataCorruption:  e.dataCorruption,

		BlobFileRewriteBegin: func(info pebble.BlobFileRewriteInfo) { guarded.rewrittenBytes.Store(info.Input.Size) },
		BlobFileRewriteEnd:   e.blobRewriteEnded,
	}
	if e.cfg.Simulated {
		e.listenToFlushes(o.EventListener)
	} else {
		e.upkeep.listen(o.EventListener)
	}
	return o
}

// blobRewriteEnded is the only event in which Pebble tells of a rewrite's error.
func (e *Engine) blobRewriteEnded(info pebble.BlobFileRewriteInfo) {
	e.upkeep.scheduleRewrite()
	if info.Err != nil {
		e.backgroundError(info.Err)
	}
}

// backgroundError ends the store, unless Pebble only has to begin the work anew.
func (e *Engine) backgroundError(err error) {
	switch {
	case errors.Is(err, pebble.ErrCancelledCompaction):
		// An excise cancels a flush that spans it. Pebble reports such flushes here, unlike
		// cancelled compactions.
	case errors.Is(err, errDiskNearlyFull):
		e.cfg.Logger.Debug("storage: a compaction is postponed", slog.Any("error", err))
	case pebble.IsCorruptionError(err) && !e.cfg.SetAside:
		e.failCorrupt(err)
	default:
		e.fail(fmt.Errorf("background work: %w", err))
	}
}

// fail records the first failure of the disk and calls Config.Fatal. It may run on any
// goroutine.
func (e *Engine) fail(err error) { e.failWith(err, e.cfg.Logger) }

// failUnlogged is fail for a disk that hangs. The log may lie on it, and would keep Config.Fatal waiting.
func (e *Engine) failUnlogged(err error) { e.failWith(err, slog.New(slog.DiscardHandler)) }

func (e *Engine) failWith(err error, log *slog.Logger) {
	err = fmt.Errorf("storage of %s failed: %w", e.cfg.Dir, err)
	if e.failed.CompareAndSwap(nil, &err) {
		defer close(e.reported)
		log.Error("storage: failed", slog.Any("error", err))
		e.cfg.Fatal(err)
		e.sim.signal()
	}
}

// failure returns the first failure, or nil. If another goroutine is reporting the failure, it
// waits: no caller learns of it before Config.Fatal does.
func (e *Engine) failure() error {
	if err := e.failed.Load(); err != nil {
		<-e.reported
		return *err
	}
	return nil
}

// pebbleLogger logs Pebble's messages at debug level and passes fatal errors to
// Engine.fail. Pebble assumes that Fatalf does not return. If Config.Fatal returns, every
// later commit is refused.
type pebbleLogger struct{ engine *Engine }

func (l pebbleLogger) Infof(format string, args ...any) {
	if log := l.engine.cfg.Logger; log.Enabled(context.Background(), slog.LevelDebug) {
		log.Debug("pebble: " + fmt.Sprintf(format, args...))
	}
}

func (l pebbleLogger) Errorf(format string, args ...any) {
	l.engine.cfg.Logger.Error("pebble: " + fmt.Sprintf(format, args...))
}

func (l pebbleLogger) Fatalf(format string, args ...any) {
	l.engine.fail(fmt.Errorf(format, args...))
}

var _ pebble.Logger = pebbleLogger{}
