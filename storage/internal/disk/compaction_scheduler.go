package disk

import (
	"runtime"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"
)

// compactionLookInterval is the time between two looks at the limit while compactions use all of it.
const compactionLookInterval = 100 * time.Millisecond

// compactionLoadInterval is the time between two readings of Pebble's metrics while compactions run.
const compactionLoadInterval = 250 * time.Millisecond

// rewriteSlots is how many more compactions may run while work on blob files is behind. Pebble picks the rewrite of
// a blob file only if no compaction of tables can start. Under steady writes that is so only while these all run.
const rewriteSlots = 4

// compactedDB is what the scheduler needs of a database.
type compactedDB interface {
	pebble.DBForCompaction
	Metrics() *pebble.Metrics
}

// compactionLoad is the last reading of the metrics.
type compactionLoad struct {
	at          time.Time
	walBytes    uint64
	restPerWork float64
}

// CompactionScheduler runs as many compactions at once as Pebble allows, like Pebble's own
// pebble.ConcurrencyLimitScheduler. The limit may grow while a compaction waits, so both look at it ten times per
// second. This one does so only while compactions run: the looks would be a tenth of what wakes an idle node.
// It also paces them (compaction_pacer.go), and gives them at most half of the cores meanwhile, unless
// the rewrites of blob files are behind.
//
// Pebble holds its locks when it calls TrySchedule and UpdateGetAllowedWithoutPermission. So mu is taken after them.
// granting is taken before them.
type CompactionScheduler struct {
	db          compactedDB
	DiskHasRoom func() bool // for the backlog of paced compactions; nil: always
	// RewritesAreBehind reports whether the work on blob files needs rewriteSlots; nil: never.
	RewritesAreBehind func(*pebble.Metrics) bool

	granting sync.Mutex // held while waiting compactions are started, or the load is read
	load     compactionLoad

	mu      sync.Mutex // guards what follows
	running int
	timer   *time.Timer // calls grant; nil while there is no need to look again
	closed  bool
	paced   bool // as of the last reading of the load
	behind  bool // likewise
	hurried int  // callers of Hurry that are not done
}

// Register implements pebble.CompactionScheduler.
func (s *CompactionScheduler) Register(_ int, db pebble.DBForCompaction) {
	s.db, s.load.at = db.(compactedDB), time.Now()
}

// Unregister implements pebble.CompactionScheduler. It waits for a grant that is under way.
func (s *CompactionScheduler) Unregister() {
	s.mu.Lock()
	s.closed = true
	s.mu.Unlock()
	s.granting.Lock()
	defer s.granting.Unlock()
}

// TrySchedule implements pebble.CompactionScheduler. A compaction that is refused waits for grant.
func (s *CompactionScheduler) TrySchedule() (bool, pebble.CompactionGrantHandle) {
	if !s.begin() {
		return false, nil
	}
	return true, &compactionGrant{scheduler: s}
}

// UpdateGetAllowedWithoutPermission implements pebble.CompactionScheduler. The limit may have grown.
func (s *CompactionScheduler) UpdateGetAllowedWithoutPermission() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.timer != nil {
		s.timer.Reset(0)
	}
}

// begin counts another compaction, and reports whether the limit allows it. If not, grant looks again.
func (s *CompactionScheduler) begin() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return false
	}
	limit := s.db.GetAllowedWithoutPermission()
	if s.paced && s.hurried == 0 {
		limit = min(limit, max(1, runtime.GOMAXPROCS(0)/2))
	}
	if s.behind {
		limit += rewriteSlots
	}
	if s.running < limit {
		s.running++
		return true
	}
	if s.timer == nil {
		s.timer = time.AfterFunc(compactionLookInterval, s.lookAgain)
	}
	return false
}

func (s *CompactionScheduler) lookAgain() {
	s.mu.Lock()
	s.timer = nil
	s.mu.Unlock()
	s.grant()
}

// end is called when a compaction that was counted has ended, or was not needed.
func (s *CompactionScheduler) end() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.running--
}

// grant starts compactions that wait, as far as the limit allows. Each is counted before it starts: TrySchedule may
// be called at the same time.
func (s *CompactionScheduler) grant() {
	s.granting.Lock()
	defer s.granting.Unlock()
	for s.begin() {
		if waiting, _ := s.db.GetWaitingCompaction(); !waiting || !s.db.Schedule(&compactionGrant{scheduler: s}) {
			s.end()
			return
		}
	}
}

// Hurry suspends pacing until done is called. Pebble starts a manual compaction only when no other one can start, so a
// backlog of paced ones would hold it up for as long as the writes last.
func (s *CompactionScheduler) Hurry() (done func()) {
	add := func(n int) {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.hurried += n
	}
	add(1)
	return func() { add(-1) }
}

// restPerWork returns the pace for the database's present load. A database that is closing waits for its compactions.
func (s *CompactionScheduler) restPerWork() float64 {
	s.granting.Lock()
	defer s.granting.Unlock()
	s.mu.Lock()
	closed, hurried := s.closed, s.hurried > 0
	s.mu.Unlock()
	if closed {
		return 0
	}
	if elapsed := time.Since(s.load.at); elapsed >= compactionLoadInterval {
		m := s.db.Metrics()
		written := float64(m.WAL.BytesIn-s.load.walBytes) / elapsed.Seconds()
		s.load = compactionLoad{at: time.Now(), walBytes: m.WAL.BytesIn}
		if s.DiskHasRoom == nil || s.DiskHasRoom() {
			s.load.restPerWork = restPerWork(int(m.Levels[0].Sublevels), written)
		}
		behind := s.RewritesAreBehind != nil && s.RewritesAreBehind(m)
		s.mu.Lock()
		s.paced, s.behind = s.load.restPerWork > 0, behind
		s.mu.Unlock()
	}
	if hurried {
		return 0
	}
	return s.load.restPerWork
}

// compactionGrant is the permission for one compaction.
type compactionGrant struct {
	scheduler *CompactionScheduler
	pacer     compactionPacer
}

// Started implements pebble.CompactionGrantHandle.
func (g *compactionGrant) Started() { g.pacer = compactionPacer{yield: yieldCore, resumed: time.Now()} }

// CumulativeStats implements pebble.CompactionGrantHandle. Pebble calls it every 128 keys, on the compaction's goroutine and
// without a lock.
func (g *compactionGrant) CumulativeStats(pebble.CompactionGrantHandleStats) {
	g.pacer.pause(g.scheduler.restPerWork())
}

// MeasureCPU implements pebble.CompactionGrantHandle.
func (g *compactionGrant) MeasureCPU(pebble.CompactionGoroutineKind) {}

// Done implements pebble.CompactionGrantHandle.
func (g *compactionGrant) Done() {
	g.scheduler.end()
	g.scheduler.grant()
}
