package storage

import (
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage/internal/disk"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// footprintMiB returns what all memtables, the block cache and all WALs take.
func footprintMiB(e *Engine) (memtables, cache, wals int64) {
	names, _ := e.fs.List(e.cfg.Dir)
	for _, name := range names {
		info, err := e.fs.Stat(e.fs.PathJoin(e.cfg.Dir, name))
		if _, ok := disk.WALNumber(name); ok && err == nil {
			wals += info.Size()
		}
	}
	m := e.db.Metrics()
	return int64(m.MemTable.Size+m.MemTable.ZombieSize) >> 20, m.BlockCache.Size >> 20, wals >> 20
}

// adjustFootprint is AdjustFootprint without the delay of a flush, and waits for its work.
func adjustFootprint(e *Engine, now time.Duration) {
	e.footprint.flushDelay = func() time.Duration { return 0 }
	AdjustFootprint(e, now)
	e.footprint.mu.Lock()
	defer e.footprint.mu.Unlock()
}

// heldSyncFS holds up one sync of a WAL.
type heldSyncFS struct {
	vfs.FS
	armed         atomic.Bool
	held, release chan struct{}
}

func (fs *heldSyncFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := fs.FS.Create(name, c)
	if _, ok := disk.WALNumber(fs.PathBase(name)); ok {
		f = heldSyncFile{f, fs}
	}
	return f, err
}

func (fs *heldSyncFS) ReuseForWrite(old, name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := fs.FS.ReuseForWrite(old, name, c)
	return heldSyncFile{f, fs}, err
}

type heldSyncFile struct {
	vfs.File
	fs *heldSyncFS
}

func (f heldSyncFile) SyncData() error {
	armed := f.fs.armed.Swap(false)
	if armed {
		close(f.fs.held)
		<-f.fs.release
	}
	return f.File.SyncData()
}

func TestFlushThatMeetsAHangingDiskHoldsUpNoCommit(t *testing.T) {
	fs := &heldSyncFS{FS: vfs.NewMem(), held: make(chan struct{}), release: make(chan struct{})}
	e := open(t, Config{FS: fs})
	putKey(t, e, 0, 5<<20)
	for e.db.Metrics().Flush.NumInProgress > 0 {
		time.Sleep(time.Millisecond)
	}
	fs.armed.Store(true)
	defer close(fs.release)
	AdjustFootprint(e, time.Hour)
	<-fs.held
	committed := make(chan error, 1)
	go func() { committed <- e.db.LogData(nil, pebble.NoSync) }()
	select {
	case err := <-committed:
		if err != nil {
			t.Fatal(err)
		}
	case <-time.After(20 * time.Second):
		t.Error("a commit without a sync waits for the disk")
	}
}

// Replicas that write the same bytes, and take their samples at the same moments, do not flush together.
func TestReplicasFlushAtDifferentTimes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var replicas []*Engine
		ceilings, moments := map[uint64]bool{}, map[time.Time]bool{}
		for range 5 {
			e := open(t, Config{MemoryBytes: 192 << 20})
			for key := range 8 {
				putKey(t, e, key, 512<<10)
			}
			replicas, ceilings[e.memtableBytes] = append(replicas, e), true
		}
		synctest.Wait()
		flushes := map[*Engine]int64{}
		for _, e := range replicas {
			flushes[e] = e.db.Metrics().Flush.Count
			AdjustFootprint(e, time.Hour)
		}
		for range footprintIntervalMin / time.Millisecond {
			time.Sleep(time.Millisecond)
			for e, before := range flushes {
				if e.db.Metrics().Flush.Count > before {
					moments[time.Now()] = true
					delete(flushes, e)
				}
			}
		}
		if len(flushes) > 0 || len(moments) == 1 || len(ceilings) == 1 {
			t.Errorf("%d have not flushed before the next sample; %d moments, and the ceilings %v",
				len(flushes), len(moments), ceilings)
		}
	})
}

func TestCloseDoesNotWaitForADelayedFlush(t *testing.T) {
	e, delayed := open(t, Config{}), make(chan struct{})
	putKey(t, e, 0, 5<<20)
	for e.db.Metrics().Flush.NumInProgress > 0 {
		time.Sleep(time.Millisecond)
	}
	e.footprint.flushDelay = func() time.Duration { close(delayed); return time.Hour }
	AdjustFootprint(e, time.Hour)
	<-delayed
	closeEngine(t, e)
}

func TestFootprintFollowsTheLoad(t *testing.T) {
	cputest.Long(t)
	synctest.Test(t, func(t *testing.T) {
		e, began, keys := open(t, Config{MemoryBytes: 192 << 20}), time.Now(), 0
		run := func(seconds, putsPerSecond int) {
			for range seconds {
				for range putsPerSecond {
					keys++
					putKey(t, e, keys, 64<<10)
				}
				adjustFootprint(e, time.Since(began))
				time.Sleep(time.Second)
			}
		}
		for range 40 {
			run(1, 8)
			if memtables, _, wals := footprintMiB(e); memtables > 8 || wals > 4*(memtablesMax+2) {
				t.Fatalf("under light load memtables take %d MiB, and WALs %d", memtables, wals)
			}
		}
		run(4, 300)
		dump(t, e, userSpan("", "k00500"))
		if memtables, cache, wals := footprintMiB(e); memtables < int64(2*e.memtableBytes>>20) || cache < 24 || wals < 40 {
			t.Fatalf("in a burst memtables take %d MiB, the cache %d, and WALs %d", memtables, cache, wals)
		}
		run(180, 0)
		if memtables, cache, wals := footprintMiB(e); memtables > 8 || cache > 8 || cache < 4 || wals > 12 {
			t.Errorf("after a burst memtables take %d MiB, the cache %d, and WALs %d", memtables, cache, wals)
		}
		before := e.Stats().Flushes
		run(120, 0)
		if after := e.Stats().Flushes; after != before {
			t.Errorf("an idle store has flushed %d times", after-before)
		}
		closeEngine(t, e)
		run(1, 0)
	})
}

// The store is killed while the memtable that it has replaced by a smaller one is not flushed.
func TestShrinkingLosesNoWrite(t *testing.T) {
	mem := vfs.NewCrashableMem()
	fs := &stuckFlushFS{FS: mem}
	e := open(t, Config{FS: fs})
	putKey(t, e, 0, 5<<20)
	mustFlush(t, e)
	for e.db.Metrics().Flush.NumInProgress > 0 {
		time.Sleep(time.Millisecond)
	}
	putKey(t, e, 1, 100)
	fs.mu.Lock()
	defer fs.mu.Unlock()
	var shrinking sync.WaitGroup
	shrinking.Go(func() { adjustFootprint(e, time.Hour) })
	for n := 2; n < 49; n++ {
		putKey(t, e, n, 100)
	}
	shrinking.Wait()
	putKey(t, e, 49, 100)
	if n := e.db.Metrics().MemTable.Count; n != 4 {
		t.Errorf("%d memtables, want the large one, the rotating batch and two small ones", n)
	}
	restarted := open(t, Config{FS: mem.CrashClone(vfs.CrashCloneCfg{})})
	for _, store := range []*Engine{e, restarted} {
		if n := len(dump(t, store, shard.UserSpan())); n != 50 {
			t.Errorf("%d of 50 keys are left", n)
		}
	}
}
