package storage

import (
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2"
)

// Close flushes the memtables and closes the store, after the done callbacks of all commits have been
// called. The caller makes sure that nothing uses the engine any more. Views, snapshots and exports
// that are still open are reported as an error. After a failure Close returns it and closes
// nothing: the process is about to end, and the lock ends with it.
func (e *Engine) Close() error {
	e.stopWaiters()
	if err := e.failure(); err != nil {
		return err
	}
	if !e.cfg.Simulated {
		e.footprint.stop() // two checks must not overlap
		if err := e.checkOpenLogs(e.db.Metrics()); err != nil {
			e.fail(err)
			return e.failure()
		}
	}
	if !e.cfg.Simulated && e.position.written.Load() > e.position.opened && e.diskHasRoomForFlush() {
		// Tables have a checksum for each block and their size in the manifest. So any damage to
		// a stopped store is found, and the next start has no WAL to replay.
		if err := e.flush(); err != nil {
			return err
		}
	}
	return errors.Join(e.closeDatabase(), e.lock.Close())
}

// closeDatabase closes all that Open has opened, except the lock.
func (e *Engine) closeDatabase() error {
	e.footprint.stop()
	err := errors.Join(e.db.Close(), e.live.close())
	e.fs.Recorder.Close()
	e.fs.ReleaseLock()
	e.stalls.Close()
	return err
}

// flush blocks until all memtables are flushed, or the engine has failed. Pebble's own Flush waits
// for ever if the disk fails.
func (e *Engine) flush() error {
	select {
	case <-beginFlush(e.db, e.fail):
	case <-e.reported:
	}
	return e.failure()
}

// beginFlush returns a channel that is closed when all memtables are flushed, or calls fail and returns nil.
func beginFlush(db *pebble.DB, fail func(error)) <-chan struct{} {
	defer func() {
		if r := recover(); r != nil { // Pebble panics if it cannot close or create a WAL
			fail(fmt.Errorf("flush: %v", r))
		}
	}()
	flushed, err := db.AsyncFlush()
	if err != nil {
		fail(fmt.Errorf("flush: %w", err))
	}
	return flushed
}
