package replica

import (
	"sync/atomic"
	"time"

	"github.com/kiloraft/kiloraft/internal/env"
	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/machine"
)

// maintenance is what a store does periodically by itself: it advances the GC thresholds of its
// shards, collects garbage, finds split keys, begins consistency checks, and sends the newest
// revision to its clients. All of it runs on one queue, with one timer for all replicas and
// streams, so thousands of idle ones cost little.
type maintenance struct {
	store *Store
	queue env.Queue

	retention atomic.Int64 // nanoseconds
	gcRate    atomic.Int64 // versions per second; 0: paused
	closed    atomic.Bool
	// diskPressure says how far the disk is from low on space, 0, to full, 100.
	diskPressure atomic.Int32

	// Owned by the queue:
	timer        env.Timer
	timerNumber  uint64 // of the last timer; the steps of earlier ones do nothing
	compaction   compaction
	collector    collector
	reclaimer    reclaimer
	measurer     sizeMeasurer
	loadMonitor  loadMonitor
	leaseSweeper leaseSweeper
}

// The interval between ticks is a tenth of the retention, within these bounds. A GC threshold
// lags behind the retention by two or three ticks.
const (
	maintenanceIntervalMin = 100 * time.Millisecond
	maintenanceIntervalMax = 30 * time.Second
)

func (m *maintenance) init(s *Store) {
	m.store = s
	m.queue = s.cfg.Env.NewQueue("replica/maintenance")
	m.retention.Store(int64(s.cfg.Retention))
	m.gcRate.Store(max(s.cfg.GCRate, 0))
	m.collector.m, m.measurer.m, m.loadMonitor.m, m.leaseSweeper.m = m, m, m, m
	m.compaction.m = m
	m.reclaimer.init(m)
	m.queue.Submit(m.arm)
}

// close does not wait for steps of the queue or of the read pool that run now.
func (m *maintenance) close() {
	m.closed.Store(true)
	m.reclaimer.cancel()
	m.queue.Submit(func() {
		m.timer.Stop()
		m.collector.stop()
		m.measurer.stop()
		m.loadMonitor.stop()
	})
}

// SetRetention sets how long a revision stays readable after it was allocated, at least. It
// applies at once, to earlier revisions too, but a GC threshold never goes back. A negative d
// counts as 0.
func (s *Store) SetRetention(d time.Duration) {
	d = max(d, 0)
	if s.maintenance.retention.Swap(int64(d)) != int64(d) {
		s.maintenance.queue.Submit(s.maintenance.tick)
	}
}

// Retention returns what SetRetention has set.
func (s *Store) Retention() time.Duration { return time.Duration(s.maintenance.retention.Load()) }

// SetGCRate bounds how many versions of keys GC removes per second on this node, in all replicas
// together. 0 or less pauses GC.
func (s *Store) SetGCRate(versions int64) {
	versions = max(versions, 0)
	if s.maintenance.gcRate.Swap(versions) != versions {
		s.maintenance.queue.Submit(s.maintenance.collector.schedule)
	}
}

// interval returns the time between two ticks.
func (m *maintenance) interval() time.Duration {
	return min(max(time.Duration(m.retention.Load())/10, maintenanceIntervalMin), maintenanceIntervalMax)
}

func (m *maintenance) arm() {
	m.timerNumber++
	n := m.timerNumber
	m.timer = m.store.cfg.Env.AfterFunc(m.interval(), m.queue, func() {
		if n == m.timerNumber {
			m.tick()
		}
	})
}

func (m *maintenance) tick() {
	if m.closed.Load() {
		return
	}
	m.timer.Stop()
	m.compaction.advanceThresholds(m.store.cfg.Env.Now(), m.store.Retention())
	m.collector.schedule()
	m.reclaimer.tick()
	m.measurer.startAny()
	m.leaseSweeper.start()
	m.store.trimCountIndexes()
	m.store.NotifyStreams()
	m.store.feeds.Tick()
	m.store.checker.startDue()
	m.arm()
}

// proposeInternal proposes a command of the leader itself (shard.Kind.IsInternal), for one term
// and one version of the epoch. done is called exactly once, on the group's turn or before the
// call returns.
func (r *Replica) proposeInternal(term, version uint64, c *shard.Command, done func(raftgroup.Result, error)) {
	if l := r.leadership.Load(); !l.Leading || l.Term != term {
		done(raftgroup.Result{}, r.notLeader())
		return
	}
	if err := r.store.checkGate(c); err != nil {
		done(raftgroup.Result{}, err)
		return
	}
	p := &raftgroup.Proposal{Header: r.store.appendHeader(make([]byte, 0, machine.HeaderBytesMax), machine.Header{EpochVersion: version}),
		Body: shard.AppendCommand(nil, c), Term: term, Done: done}
	if err := r.group.Propose(p); err != nil {
		done(raftgroup.Result{}, err)
	}
}
