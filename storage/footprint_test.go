package storage

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage/internal/disk"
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

func TestFootprintFollowsTheLoad(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e, began, keys := open(t, Config{MemoryBytes: 192 << 20}), time.Now(), 0
		raise(t, e, clusterversion.V9)
		run := func(seconds, putsPerSecond int) {
			for range seconds {
				for range putsPerSecond {
					keys++
					putKey(t, e, keys, 64<<10)
				}
				AdjustFootprint(e, time.Since(began))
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
		if memtables, cache, wals := footprintMiB(e); memtables < 48 || cache < 24 || wals < 40 {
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
	raise(t, e, clusterversion.V9)
	putKey(t, e, 0, 5<<20)
	mustFlush(t, e)
	for e.db.Metrics().Flush.NumInProgress > 0 {
		time.Sleep(time.Millisecond)
	}
	putKey(t, e, 1, 100)
	fs.mu.Lock()
	defer fs.mu.Unlock()
	var shrinking sync.WaitGroup
	shrinking.Go(func() { AdjustFootprint(e, time.Hour) })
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
