package maintenance

import (
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/kiloraft/kiloraft/etcd/autocompact"
	"github.com/kiloraft/kiloraft/internal/env"
	"github.com/kiloraft/kiloraft/internal/require"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/quarantine"
	"github.com/kiloraft/kiloraft/storage"
)

// Config configures a Manager. All fields are required.
type Config struct {
	Store     Store
	Revisions Revisions
	Env       env.Env
	Engine    *storage.Engine
	Queue     env.Queue // the maintenance queue; it runs one step at a time
	DiskPool  env.Queue // a pool whose steps may read the disk
	Logger    *slog.Logger
	UnixNow   func() uint64 // the wall clock, in seconds
	// Quarantine gets the spans that differ from their leaders'.
	Quarantine *quarantine.Set
	// RestFactor is the shortest rest after a step while requests are served, as a multiple of the step's duration. With
	// 0 nothing yields.
	RestFactor int

	// Initial values of settings; see their setters.
	Retention, CheckInterval time.Duration
	GCRate                   int64
}

// Manager runs the background work of one store. Its methods are safe for concurrent use.
type Manager struct {
	cfg      Config
	openView func() view
	checker  consistencyChecker
	checks   checkSchedule
	quotas   quotaCounter
	pacer    Pacer
	stats    struct{ gcThresholdsProposed, gcRuns, versionsCollected, digests, checksSame, checksDiffer atomic.Uint64 }

	historyDrops    atomic.Uint64
	crossingSamples atomic.Int64 // about how many trackers have one

	rules     atomic.Pointer[autocompact.Rules]
	retention atomic.Int64 // nanoseconds
	gcRate    atomic.Int64 // versions per second; 0: paused
	closed    atomic.Bool
	// The versions above backupPosition outlive the retention by up to backupHold nanoseconds; 0: there is no backup.
	backupPosition atomic.Uint64
	backupHold     atomic.Int64
	// diskPressure says how far the disk is from low on space, 0, to full, 100.
	diskPressure atomic.Int32

	// Owned by the queue:
	timer        env.Timer
	timerNumber  uint64 // of the last timer; the steps of earlier ones do nothing
	compaction   compaction
	collector    collector
	reclaimer    reclaimer
	measurer     sizeMeasurer
	sizer        snapshotSizer
	loadMonitor  loadMonitor
	leaseSweeper leaseSweeper
}

// view is a consistent view of the engine; *storage.View is one.
type view interface {
	Garbage(o storage.GarbageOptions) (storage.Garbage, error)
	Sizes(o storage.SizesOptions, each func(key []byte, bytes int)) (storage.Sizes, error)
	Close() error
}

// The interval between ticks is a tenth of the retention or of a shorter period of compaction, within these bounds.
// A GC threshold lags behind the retention by two or three ticks.
const (
	tickIntervalMin = 100 * time.Millisecond
	tickIntervalMax = 30 * time.Second
)

// deadSpanTicks is the number of ticks between two expiries of dead spans: a retention, or five minutes.
const deadSpanTicks = 10

// NewManager returns a manager that has begun to tick. The caller closes it.
func NewManager(cfg Config) *Manager {
	require.Fields(cfg)
	m := &Manager{cfg: cfg, openView: func() view { return cfg.Engine.NewView() }}
	m.rules.Store(new(autocompact.Rules))
	m.retention.Store(int64(cfg.Retention))
	m.gcRate.Store(max(cfg.GCRate, 0))
	m.SetCheckInterval(cfg.CheckInterval)
	m.collector.m, m.measurer.m, m.loadMonitor.m = m, m, m
	m.compaction.m, m.leaseSweeper.m, m.checker.m, m.quotas.m = m, m, m, m
	m.pacer.m, m.checks.m, m.sizer.m = m, m, m
	m.reclaimer.init(m)
	m.cfg.Queue.Submit(m.arm)
	return m
}

// Close ends all work. It does not wait for the steps that are running.
func (m *Manager) Close() {
	m.closed.Store(true)
	m.reclaimer.cancel()
	m.cfg.Queue.Submit(func() {
		for _, timer := range [...]env.Timer{m.timer, m.collector.timer, m.collector.finalTimer, m.measurer.walk.timer,
			m.loadMonitor.timer, m.reclaimer.upkeepTimer, m.sizer.walk.timer} {
			if timer != nil {
				timer.Stop()
			}
		}
	})
	m.checker.close()
	m.quotas.close()
}

// Stats counts the work since the start; see the fields of the same names in replica.Stats.
type Stats struct{ GCThresholdsProposed, GCRuns, VersionsCollected, Digests, ChecksSame, ChecksDiffer uint64 }

// Stats returns the current values of the counters.
func (m *Manager) Stats() Stats {
	c := &m.stats
	return Stats{GCThresholdsProposed: c.gcThresholdsProposed.Load(), GCRuns: c.gcRuns.Load(), VersionsCollected: c.versionsCollected.Load(),
		Digests: c.digests.Load(), ChecksSame: c.checksSame.Load(), ChecksDiffer: c.checksDiffer.Load()}
}

// SetRetention sets how long a revision stays readable, and ticks at once if that changes. A negative d counts as 0.
func (m *Manager) SetRetention(d time.Duration) {
	d = max(d, 0)
	if m.retention.Swap(int64(d)) != int64(d) {
		m.cfg.Queue.Submit(m.tick)
	}
}

// Retention returns what SetRetention has set.
func (m *Manager) Retention() time.Duration { return time.Duration(m.retention.Load()) }

// SetCompaction sets the rules of automatic compaction, and ticks at once if their policy changes.
func (m *Manager) SetCompaction(rules autocompact.Rules) {
	if m.rules.Swap(&rules).Policy != rules.Policy {
		m.cfg.Queue.Submit(m.tick)
	}
}

// HistoryDrops counts this node's compactions for space.
func (m *Manager) HistoryDrops() uint64 { return m.historyDrops.Load() }

// SetBackupPosition sets the revision up to which the continuous backup has saved the events; 0: there is no backup.
func (m *Manager) SetBackupPosition(position shard.Revision) {
	m.backupPosition.Store(uint64(position))
}

// SetBackupHold sets how long beyond the retention the versions above that position are kept, at most. A negative d counts as 0.
func (m *Manager) SetBackupHold(d time.Duration) { m.backupHold.Store(int64(max(d, 0))) }

// BackupHold returns what SetBackupHold has set.
func (m *Manager) BackupHold() time.Duration { return time.Duration(m.backupHold.Load()) }

// SetGCRate bounds the versions that GC removes per second. 0 or less pauses GC.
func (m *Manager) SetGCRate(versions int64) {
	versions = max(versions, 0)
	if m.gcRate.Swap(versions) != versions {
		m.cfg.Queue.Submit(m.collector.schedule)
	}
}

// interval returns the time between two ticks.
func (m *Manager) interval() time.Duration {
	shortest := m.Retention()
	if period := m.rules.Load().Period; period > 0 {
		shortest = min(shortest, period)
	}
	return min(max(shortest/10, tickIntervalMin), tickIntervalMax)
}

func (m *Manager) arm() {
	m.timerNumber++
	n := m.timerNumber
	m.timer = m.cfg.Env.AfterFunc(m.interval(), m.cfg.Queue, func() {
		if n == m.timerNumber {
			m.tick()
		}
	})
}

func (m *Manager) tick() {
	if m.closed.Load() {
		return
	}
	m.timer.Stop()
	m.compaction.advanceThresholds(m.cfg.Env.Now(), m.Retention())
	m.collector.schedule()
	m.reclaimer.tick()
	if m.timerNumber%deadSpanTicks == 0 {
		m.cfg.Engine.ExpireDeadSpans(m.highestThreshold())
	}
	m.measurer.startAny()
	m.dropCrossingSamples()
	m.estimateMetaShard()
	m.leaseSweeper.start()
	m.cfg.Store.Tick()
	m.checks.startDue()
	m.arm()
}

// highestThreshold returns the revision above which no replica of the node has collected anything.
func (m *Manager) highestThreshold() (highest shard.Revision) {
	for _, t := range m.cfg.Store.Trackers() {
		highest = max(highest, t.replica.Status().GCThreshold)
	}
	return highest
}
