package storage

import (
	"fmt"

	"github.com/cockroachdb/pebble/v2"
)

// Commit makes b visible and appends it to the WAL. It does not wait for a sync. It
// consumes b. An error means that the engine has failed and that Config.Fatal was called.
func (e *Engine) Commit(b *Batch) error {
	if j := b.shared.journal; j != nil {
		j.beginCommit(b)
		defer j.endCommit(b)
	}
	p := b.take()
	defer e.leases.committed(b)
	if e.cfg.Simulated {
		return e.applySimulated(b, p)
	}
	if _, err := e.apply(p, false); err != nil {
		return err
	}
	e.commitTimes.Observe(float64(p.CommitStats().TotalDuration))
	b.admitEntries()
	closeCommitted(p)
	return nil
}

// CommitSync makes b visible and has it synced. It consumes b and does not wait for the
// sync.
//
// done is called later, from another step, when b and everything committed before it are
// durable. That holds for an empty b, too. Callbacks of the same lane are called in the
// order of their commits. done must not wait for the engine. After a failure it is never
// called: Config.Fatal is.
func (e *Engine) CommitSync(b *Batch, lane int, done func()) error {
	if j := b.shared.journal; j != nil {
		j.beginCommit(b)
		defer j.endCommit(b)
	}
	p := b.take()
	defer e.leases.committed(b)
	if e.cfg.Simulated {
		return e.commitSimulated(b, p, done)
	}
	if p.Empty() {
		// Pebble does not wait for a sync if the batch is empty, whatever was committed
		// before. A response that leaves then (to a repeated vote request, say) could be
		// ahead of the first vote's record. An empty log record is synced like any other.
		if err := p.LogData(nil, nil); err != nil {
			e.fail(err)
			return e.failure()
		}
	}
	position, err := e.apply(p, true)
	if err != nil {
		return err
	}
	b.admitEntries()
	e.syncWaiters[uint(lane)%uint(len(e.syncWaiters))].add(unsynced{p, position, done})
	return nil
}

// apply commits p. Pebble reports a failure of the WAL as an error, by Fatalf, or, if the
// writer had failed before, by a panic that leaves the commit lock taken. So nothing may be
// committed after any of these. position is durable once p is synced.
func (e *Engine) apply(p *pebble.Batch, sync bool) (position uint64, err error) {
	if err := e.failure(); err != nil {
		return 0, err
	}
	defer func() {
		if r := recover(); r != nil {
			e.fail(fmt.Errorf("commit: %v", r))
			err = e.failure()
		}
	}()
	// Pebble writes the sequence number into repr, and takes repr away from a large batch.
	repr, before := p.Repr(), e.position.written.Load()
	if logged, hasData := e.dead.beginCommit(repr); hasData {
		defer e.dead.endCommit(logged)
	}
	if sync {
		err = e.db.ApplyNoSyncWait(p, pebble.Sync)
	} else {
		err = e.db.Apply(p, pebble.NoSync)
	}
	if err != nil {
		e.fail(fmt.Errorf("commit: %w", err))
	}
	e.commits.Add(1)
	e.records.Add(uint64(p.Count()))
	return e.position.noteCommit(repr, before), e.failure()
}

// syncWAL blocks until everything committed so far is durable.
func (e *Engine) syncWAL() error {
	if err := e.failure(); err != nil {
		return err
	}
	position := e.position.written.Load()
	if err := e.db.LogData(nil, pebble.Sync); err != nil {
		e.fail(fmt.Errorf("WAL sync: %w", err))
	}
	if err := e.failure(); err != nil {
		return err
	}
	advance(&e.position.synced, position)
	return nil
}
