package storage

import (
	"fmt"
	"sync"

	"github.com/cockroachdb/pebble/v2"
)

// This file is the adapter between Pebble, where a caller waits for a sync, and the steps
// above, which never wait.

// syncWaitersMax is the number of goroutines that wait for syncs. A single one was a
// bottleneck at some hundred thousand callbacks per second.
const syncWaitersMax = 4

// pendingCapacityMax is the largest capacity, in commits, of a slice that a waiter reuses.
const pendingCapacityMax = 4096

// syncWaiter waits for the syncs of its lanes' commits and calls their done callbacks, in
// the order in which the commits were added.
//
// add never blocks. A worker that adds a commit must be able to go on while callbacks run,
// even if these wait for a lock that the worker holds. The number of pending commits is
// bounded by Pebble, which admits 4,095 unsynced ones.
type syncWaiter struct {
	mu struct {
		sync.Mutex
		pending []unsynced
		idle    bool // the goroutine waits on wake
		closed  bool
	}
	wake sync.Cond // on mu
}

type unsynced struct {
	batch    *pebble.Batch
	position uint64 // durable with the batch
	done     func()
}

func (e *Engine) startWaiters() {
	if e.cfg.Simulated {
		return
	}
	for range syncWaitersMax {
		w := &syncWaiter{}
		w.wake.L = &w.mu.Mutex
		e.syncWaiters = append(e.syncWaiters, w)
		e.waitersDone.Add(1)
		go func() {
			defer e.waitersDone.Done()
			w.run(e)
		}()
	}
}

// stopWaiters returns when the callbacks of all added commits have returned. After a
// failure it returns at once.
func (e *Engine) stopWaiters() {
	for _, w := range e.syncWaiters {
		w.mu.Lock()
		w.mu.closed = true
		w.mu.Unlock()
		w.wake.Signal()
	}
	if e.failure() == nil {
		e.waitersDone.Wait()
	}
}

func (w *syncWaiter) add(u unsynced) {
	w.mu.Lock()
	w.mu.pending = append(w.mu.pending, u)
	idle := w.mu.idle
	w.mu.idle = false
	w.mu.Unlock()
	if idle {
		w.wake.Signal()
	}
}

func (w *syncWaiter) run(e *Engine) {
	var taken []unsynced
	for {
		if taken = w.take(taken); len(taken) == 0 {
			return
		}
		for i, u := range taken {
			if err := u.batch.SyncWait(); err != nil {
				e.fail(fmt.Errorf("WAL sync: %w", err))
			}
			if e.failure() != nil {
				return
			}
			advance(&e.position.synced, u.position)
			closeCommitted(u.batch)
			u.done()
			taken[i] = unsynced{}
		}
	}
}

// take waits for commits and returns all of them. Later commits are collected in old, which
// the caller no longer uses. It returns none when the waiter is closed and has no commits
// left.
func (w *syncWaiter) take(old []unsynced) []unsynced {
	if cap(old) > pendingCapacityMax {
		old = nil
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for len(w.mu.pending) == 0 && !w.mu.closed {
		w.mu.idle = true
		w.wake.Wait()
	}
	taken := w.mu.pending
	w.mu.pending = old[:0]
	return taken
}
