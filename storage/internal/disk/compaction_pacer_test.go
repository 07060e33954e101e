package disk

import (
	"math"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2"
)

// loadedDB is a database that writes its WAL at a steady rate.
type loadedDB struct {
	pebble.DBForCompaction
	began             time.Time
	sublevels         int32
	walBytesPerSecond float64
}

func (db *loadedDB) Metrics() *pebble.Metrics {
	var m pebble.Metrics
	m.Levels[0].Sublevels, m.WAL.BytesIn = db.sublevels, uint64(time.Since(db.began).Seconds()*db.walBytesPerSecond)
	return &m
}

func TestCompactionsRestOnlyForWrites(t *testing.T) {
	for name, c := range map[string]struct {
		db               loadedDB
		yield            time.Duration
		closing, lowDisk bool
		seconds          float64 // that a second of work takes
	}{
		"busy machine": {db: loadedDB{walBytesPerSecond: 1e7}, yield: time.Millisecond, seconds: 9},
		"L0 grows":     {db: loadedDB{walBytesPerSecond: 1e7, sublevels: 15}, yield: time.Millisecond, seconds: 3},
		"L0 is deep":   {db: loadedDB{walBytesPerSecond: 1e7, sublevels: UnpacedSublevels}, yield: time.Millisecond, seconds: 1},
		"free core":    {db: loadedDB{walBytesPerSecond: 1e7}, yield: time.Microsecond, seconds: 1},
		"few writes":   {db: loadedDB{walBytesPerSecond: 5e5}, yield: time.Millisecond, seconds: 1},
		"little space": {db: loadedDB{walBytesPerSecond: 1e7}, yield: time.Millisecond, lowDisk: true, seconds: 1},
		"closing":      {db: loadedDB{walBytesPerSecond: 1e7}, yield: time.Millisecond, closing: true, seconds: 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			c.db.began = time.Now()
			g := compactionGrant{scheduler: &CompactionScheduler{DiskHasRoom: func() bool { return !c.lowDisk }}}
			if g.scheduler.Register(0, &c.db); c.closing {
				g.scheduler.Unregister()
			}
			time.Sleep(time.Minute)
			began := time.Now()
			g.Started()
			g.pacer.yield = func() { time.Sleep(c.yield) }
			for range 4000 {
				time.Sleep(250 * time.Microsecond)
				g.CumulativeStats(pebble.CompactionGrantHandleStats{})
			}
			if took := time.Since(began); math.Abs(took.Seconds()-c.seconds) > 0.01 {
				t.Errorf("%s: a second of work takes %v, want %v s", name, took, c.seconds)
			}
		})
	}
}

// The compaction that frees a replica's space neither rests nor waits for the places of those that do.
func TestHurriedCompactionsAreNotPaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q, s := &compactionQueue{}, &CompactionScheduler{}
		q.limit.Store(1 << 20)
		s.Register(0, &loadedDB{DBForCompaction: q, began: time.Now(), walBytesPerSecond: 1e7})
		defer s.Unregister()
		time.Sleep(time.Second)
		s.restPerWork()
		for ok := true; ok; {
			ok, _ = s.TrySchedule()
		}
		done := s.Hurry()
		if !s.begin() || s.restPerWork() != 0 {
			t.Error("compactions are paced in a hurry")
		}
		if done(); s.begin() || s.restPerWork() == 0 {
			t.Error("compactions are not paced afterwards")
		}
	})
}
