package raftgroup

import (
	"cmp"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kiloraft/kiloraft/storage"
)

// While many groups are awake, entries and applied positions go to the worker's storage.Journal. The workers have equal
// quotas of one budget, as they have equal numbers of groups. So no worker waits for another one to free memory.
//
// A retirement runs in steps of its own between the worker's rounds. It truncates logs outside their groups' turns, but
// only up to an index that a turn has applied.

// The journal saves CPU time long before fewer ticks do. So it is used when more than Config.CrowdedGroups /
// journalGroupsDivisor groups are awake, which by default is from 17 on.
const journalGroupsDivisor = 8

// journalIdleInterval is how often a journal that is not empty is checked for new entries. Without any it is drained.
const journalIdleInterval = 10 * time.Second

// workerJournal is guarded by worker.running.
type workerJournal struct {
	*storage.Journal
	stepSubmitted, timerRunning bool
	publishedBytes              atomic.Int64 // may be read without the lock
}

func newWorkerJournal(cfg *Config, lane int) workerJournal {
	budget := cmp.Or(cfg.journalBytes, storage.JournalBytes(cfg.Engine))
	return workerJournal{Journal: storage.NewJournal(cfg.Engine, lane, budget/int64(cfg.Workers))}
}

// appendEntries stages entries, at least one, in the round's append batch, and deletes every entry above the last one.
// The group's later responses wait for the batch's sync.
func (g *Group) appendEntries(r *round, entries []*raftpb.Entry) {
	if g.host.sleepers.journaling.Load() {
		g.worker.journal.Append(r.appendBatch(), g.log, entries)
	} else {
		g.log.Append(r.appendBatch(), entries)
	}
	g.appended.Store(entries[len(entries)-1].GetIndex())
	g.markUnsynced(r)
}

// neededAfter returns the index up to which the log is applied here, and needed by no replica.
func (g *Group) neededAfter() uint64 {
	return min(g.applied.Index, g.heldByAll(), g.outgoingSnapshots.keptAfter())
}

// scheduleJournal ends each step of the worker that may have changed its journal.
func (w *worker) scheduleJournal() {
	j := &w.journal
	j.publishedBytes.Store(j.Bytes())
	if j.RetirementIsDue() && !j.stepSubmitted {
		j.stepSubmitted = true
		w.queue.Submit(w.retireJournal)
	}
	if j.Bytes() > 0 && !j.timerRunning {
		j.timerRunning = true
		w.host.env.AfterFunc(journalIdleInterval, w.queue, w.checkIdleJournal)
	}
}

func (h *Host) journalBytes() (sum int64) {
	for _, w := range h.workers {
		sum += w.journal.publishedBytes.Load()
	}
	return sum
}

func (w *worker) retireJournal() {
	w.running.Lock()
	defer w.running.Unlock()
	if w.stopped {
		return
	}
	began := w.stopwatch()
	w.journal.stepSubmitted = false
	w.stopped = w.journal.Retire() != nil // the engine reports its failure
	w.busy.Add(int64(w.stopwatch() - began))
	w.scheduleJournal()
}

func (w *worker) checkIdleJournal() {
	w.running.Lock()
	defer w.running.Unlock()
	if w.stopped {
		return
	}
	w.journal.timerRunning = false
	w.journal.DrainIfIdle()
	w.scheduleJournal()
}

// close empties the journal of a worker that has stopped, so that the next start has nothing to replay.
func (j *workerJournal) close() {
	j.Drain()
	for j.RetirementIsDue() {
		if err := j.Retire(); err != nil {
			return // the engine has reported its failure
		}
	}
}
