package storage

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kiloraft/kiloraft/internal/env"
)

// A simulated engine syncs at events on Env. It flushes and compacts inside Commit, when
// its own counters say so. So only the seed decides what a crash loses.
const (
	// simulatedSyncDelayMax bounds the random time from a commit to its sync.
	simulatedSyncDelayMax = 2 * time.Millisecond
	// simulatedFlushBytes is the estimated use of a memtable from which it is flushed. The
	// estimate is an upper bound, so Pebble never finds a memtable full and rotates it by
	// itself.
	simulatedFlushBytes = 128 << 10
	// simulatedNodeBytes is an upper bound of what a skiplist node takes besides its key
	// and value.
	simulatedNodeBytes = 320
	// simulatedCompactFlushes is the number of flushes between two compactions of the whole
	// store.
	simulatedCompactFlushes = 16
)

// simulatedSync schedules the syncs, flushes and compactions of a simulated engine.
//
// A simulation runs on one goroutine, so only the field that Pebble's own goroutines change
// needs a lock.
//
// Invariant: an event is scheduled exactly while pending is not empty.
type simulatedSync struct {
	queue   env.Queue
	pending []func() // done callbacks of the commits since the last event
	synced  bool     // all of these commits are durable already

	// A sync lasts from the first of these commits to the event.
	pendingSince time.Duration
	syncs        uint64
	syncTime     time.Duration // of all syncs

	memtableBytes int // upper bound of the current memtable's use
	flushes       int
	wals          int // created so far

	background struct {
		sync.Mutex
		events int // counts ended flushes, and the engine's failure
	}
	changed sync.Cond // on background
}

// signal wakes quiesce.
func (s *simulatedSync) signal() {
	s.background.Lock()
	s.background.events++
	s.background.Unlock()
	s.changed.Broadcast()
}

// listenToFlushes counts the events that a simulated engine waits for.
func (e *Engine) listenToFlushes(l *pebble.EventListener) {
	l.FlushEnd = func(pebble.FlushInfo) { e.sim.signal() }
	// The WAL is created by the goroutine that rotates the memtable, which is the
	// simulation's.
	l.WALCreated = func(pebble.WALCreateInfo) { e.sim.wals++ }
}

// commitSimulated commits p and schedules the event that syncs it and calls done.
//
// With Config.SyncsEarlyPerMille some commits are synced before the next one is made, as on
// a fast disk. When done is called, later commits need not be durable. So a crash may keep
// the one without the others.
func (e *Engine) commitSimulated(b *Batch, p *pebble.Batch, done func()) error {
	if err := e.applySimulated(b, p); err != nil {
		return err
	}
	e.sim.synced = false
	if n := e.cfg.SyncsEarlyPerMille; n > 0 && e.cfg.Env.Uint64()%1000 < uint64(n) {
		if err := e.syncWAL(); err != nil {
			return err
		}
		e.sim.synced = true
	}
	e.sim.pending = append(e.sim.pending, done)
	first := len(e.sim.pending) == 1
	if first {
		e.sim.pendingSince = e.cfg.Env.Now()
		delay := time.Duration(e.cfg.Env.Uint64() % uint64(simulatedSyncDelayMax))
		e.cfg.Env.AfterFunc(delay, e.sim.queue, e.syncEvent)
	}
	return nil
}

// syncEvent syncs everything committed before it, unless that is durable already, and calls
// the done callbacks.
func (e *Engine) syncEvent() {
	pending := e.sim.pending
	e.sim.pending = nil
	e.sim.syncs++
	e.sim.syncTime += e.cfg.Env.Now() - e.sim.pendingSince
	if !e.sim.synced && e.syncWAL() != nil {
		return
	}
	for _, done := range pending {
		done()
	}
}

// Abandon closes a simulated engine that has failed, when its disk works again. The
// simulated process has ended, but the real one goes on and needs the resources. In
// production Close leaves everything as it is.
func (e *Engine) Abandon() error { return errors.Join(e.closeDatabase(), e.lock.Close()) }

// applySimulated commits p. Before and after it does what Pebble would do by itself in
// production, so no batch is split by a flush.
func (e *Engine) applySimulated(b *Batch, p *pebble.Batch) error {
	if err := e.failure(); err != nil {
		return err // a flush would panic on a broken WAL
	}
	size := p.Len() + int(p.Count())*simulatedNodeBytes
	if e.sim.memtableBytes > 0 && e.sim.memtableBytes+size > simulatedFlushBytes {
		e.flushSimulated()
	}
	wals := e.sim.wals
	if _, err := e.apply(p, false); err != nil {
		return err
	}
	b.admitEntries()
	p.Close()
	e.sim.memtableBytes += size
	if e.sim.wals != wals { // the batch was too large for a memtable
		e.quiesce()
	}
	return e.failure()
}

// flushSimulated flushes the memtable. At every simulatedCompactFlushes-th call it compacts
// the whole store.
func (e *Engine) flushSimulated() {
	e.sim.memtableBytes = 0
	e.sim.flushes++
	// Not Flush: that waits forever if the disk fails.
	if _, err := e.db.AsyncFlush(); err != nil {
		e.fail(fmt.Errorf("flush: %w", err))
	}
	e.quiesce()
	if e.failure() != nil || e.sim.flushes%simulatedCompactFlushes != 0 {
		return
	}
	if err := e.db.Compact(context.Background(), []byte{0x00}, []byte{0xff, 0x00}, false); err != nil {
		e.fail(fmt.Errorf("compaction: %w", err))
	}
}

// quiesce waits until Pebble has flushed all memtables except the current one, or the
// engine has failed. From then on Pebble's goroutines only remove obsolete files.
func (e *Engine) quiesce() {
	e.sim.background.Lock()
	defer e.sim.background.Unlock()
	for {
		seen := e.sim.background.events
		e.sim.background.Unlock()
		done := e.failure() != nil || e.db.Metrics().MemTable.Count == 1
		e.sim.background.Lock()
		if done {
			return
		}
		for e.sim.background.events == seen {
			e.sim.changed.Wait()
		}
	}
}
