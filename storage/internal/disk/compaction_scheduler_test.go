package disk

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// compactionQueue is a database whose compactions wait until the scheduler starts them.
type compactionQueue struct {
	compactedDB
	limit, waiting, started atomic.Int32
	meanwhile               func() // called while the scheduler asks what waits
}

func (q *compactionQueue) GetAllowedWithoutPermission() int { return int(q.limit.Load()) }

func (q *compactionQueue) GetWaitingCompaction() (bool, pebble.WaitingCompaction) {
	if q.meanwhile != nil {
		q.meanwhile()
	}
	return q.waiting.Load() > 0, pebble.WaitingCompaction{}
}

func (q *compactionQueue) Schedule(pebble.CompactionGrantHandle) bool {
	q.waiting.Add(-1)
	q.started.Add(1)
	return true
}

// TestCompactionScheduler: a compaction that the limit refuses starts when another one ends, and when the limit
// grows, even if nobody tells the scheduler. When no compaction runs no timer does.
func TestCompactionScheduler(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := &compactionQueue{}
		q.limit.Store(1)
		s := &CompactionScheduler{}
		s.Register(1, q)
		refused := func() {
			if ok, _ := s.TrySchedule(); ok {
				t.Fatal("more compactions run than the limit allows")
			}
			q.waiting.Add(1)
		}
		started := func(want int32) {
			t.Helper()
			time.Sleep(2 * compactionLookInterval)
			synctest.Wait()
			if got, waiting := q.started.Load(), q.waiting.Load(); got != want || waiting != 0 {
				t.Fatalf("%d waiting compactions have started, want %d; %d wait", got, want, waiting)
			}
		}
		ok, first := s.TrySchedule()
		if !ok {
			t.Fatal("the first compaction is refused")
		}
		refused()
		first.Done()
		started(1)
		refused()
		q.limit.Store(2)
		started(2)
		for range 2 {
			(&compactionGrant{scheduler: s}).Done()
		}
		started(2)
		if s.running != 0 || s.timer != nil {
			t.Errorf("%d compactions run, and a timer: %v", s.running, s.timer != nil)
		}
		s.Unregister()
		if ok, _ := s.TrySchedule(); ok {
			t.Error("a compaction starts after the database was closed")
		}
	})
}

// TestCompactionsThatStartTogether: the end of a compaction lets one start that waits, and a flush asks for another one
// at the same time. Together they are not more than the limit allows.
func TestCompactionsThatStartTogether(t *testing.T) {
	q := &compactionQueue{}
	q.limit.Store(1)
	s := &CompactionScheduler{}
	s.Register(1, q)
	defer s.Unregister()
	_, first := s.TrySchedule()
	q.waiting.Store(1)
	q.meanwhile = func() {
		if ok, _ := s.TrySchedule(); ok {
			t.Error("more compactions run than the limit allows")
		}
	}
	first.Done()
	if q.started.Load() != 1 {
		t.Error("the compaction still waits")
	}
}

// TestCompactionsOfPebble: with small memtables, flushes, automatic and manual compactions come all at once. None of
// them waits forever, and the database closes in the middle of them.
func TestCompactionsOfPebble(t *testing.T) {
	const limit = 2
	var running, most atomic.Int32
	o := testOptions(vfs.NewMem())
	o.Experimental.CompactionScheduler = &CompactionScheduler{}
	o.MemTableSize, o.L0CompactionThreshold, o.LBaseMaxBytes = 64<<10, 2, 256<<10
	o.CompactionConcurrencyRange = func() (int, int) { return 1, limit }
	o.EventListener = &pebble.EventListener{
		CompactionBegin: func(info pebble.CompactionInfo) {
			if n := running.Add(1); n > most.Load() {
				most.Store(n)
			}
		},
		CompactionEnd: func(pebble.CompactionInfo) { running.Add(-1) },
	}
	db, err := pebble.Open("store", o)
	if err != nil {
		t.Fatal(err)
	}
	key := func(i int) []byte { return fmt.Appendf(nil, "%05d", i) }
	var writers sync.WaitGroup
	for w := range 4 {
		writers.Go(func() {
			value := make([]byte, 1<<10)
			for i := range 1000 {
				value[0] = byte(i)
				if err := db.Set(key((i*7919+w)%5000), value, pebble.NoSync); err != nil {
					t.Error(err)
				}
				if i%250 == 0 {
					if err := db.Compact(t.Context(), key(0), key(5000), w%2 == 0); err != nil {
						t.Error(err)
					}
				}
			}
		})
	}
	writers.Wait()
	if err := db.Compact(t.Context(), key(0), key(5000), false); err != nil {
		t.Error(err)
	}
	if _, err := db.AsyncFlush(); err != nil {
		t.Error(err)
	}
	if err := db.Close(); err != nil {
		t.Error(err)
	}
	t.Logf("at most %d compactions at once", most.Load())
	if most.Load() > limit {
		t.Errorf("%d compactions at once, and the limit is %d", most.Load(), limit)
	}
}

type measuredQueue struct{ compactionQueue }

func (*measuredQueue) Metrics() *pebble.Metrics { return new(pebble.Metrics) }

// One compaction of tables takes the only slot for good. What waits behind it starts once rewrites are behind.
func TestRewritesOfBlobFilesAreNotStarved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q, behind := &measuredQueue{}, false
		q.limit.Store(1)
		s := &CompactionScheduler{RewritesAreBehind: func(*pebble.Metrics) bool { return behind }}
		s.Register(1, q)
		defer s.Unregister()
		_, long := s.TrySchedule()
		long.Started()
		q.waiting.Store(2 * rewriteSlots)
		s.TrySchedule()
		for _, want := range []int32{0, rewriteSlots} {
			time.Sleep(compactionLoadInterval)
			long.CumulativeStats(pebble.CompactionGrantHandleStats{})
			time.Sleep(2 * compactionLookInterval)
			if got := q.started.Load(); got != want {
				t.Errorf("behind: %v: %d compactions have started, want %d", behind, got, want)
			}
			behind = true
		}
	})
}
