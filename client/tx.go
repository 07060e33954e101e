package client

import (
	"context"
	"sync/atomic"

	"github.com/kiloraft/kiloraft/shard/ordered"
)

// Tx is a transaction. All its reads are of one revision, its snapshot, and also see its own writes, whose Revision is
// 0. It keeps the writes in memory until its commit, which makes them at once, unless what it has read has changed.
//
// Until then the cluster knows nothing of a Tx: it holds no lock, lease or goroutine, and may simply be dropped. Once
// its snapshot is compacted or older than the retention, its reads and its commit may fail with ErrCompacted.
//
// Any error but ErrNotFound ends the transaction: all later calls return it, and so does the commit, even if the
// caller ignores it. A Tx is not safe for concurrent use. After its end, its methods fail with ErrTxEnded.
type Tx struct {
	c           *Client // makes the requests, and reports nothing
	observed    *Client // of Begin, whose hook gets the calls; nil in any other transaction
	ctx         context.Context
	attempt     int
	managed     bool        // Transact commits it
	age         Revision    // snapshot of the first attempt; 0: this is the first
	maxAttempts int         // 0: no limit
	handovers   int         // in a row that have led to its snapshot (contenders.go)
	ended       atomic.Bool // only the commit uses what follows

	err      error // the first one
	readOnly bool
	snapshot Revision // of all reads; 0: the first read brings it

	reads       map[string]keyRead
	cachedBytes int             // of reads
	scans       []*scannedRange // without those of ScanSnapshot

	writes     ordered.Map[BatchOp] // puts, adds and deletes by their keys
	valueBytes int                  // of writes

	deleted ordered.Spans // that are deleted whole; writes within them came later
	cleared bool          // ClearRange has added one, whose keys are not known
	// namedDeletes are the keys of those spans. If there are more than shard.BatchListMax, some may be missing.
	namedDeletes map[string]bool
}

var (
	errReadOnly = &InvalidError{Field: "transaction", Reason: "is read-only, and writes"}
	errManaged  = &InvalidError{Field: "transaction",
		Reason: "belongs to Transact; return nil from the function to commit it, or an error to roll it back"}
)

// Begin starts a transaction, which the caller ends by Commit or Rollback. It makes no request. ctx applies to all
// calls of the transaction. Most programs should use Transact, which also repeats a transaction after a conflict.
//
// The snapshot is the newest revision during the first read. With AtRevision it is the given one, and the commit
// fails if what the transaction reads has changed since then.
func (c *Client) Begin(ctx context.Context, opts ...CallOption) (*Tx, error) {
	o, err := collectOptions(takesRevision, opts)
	if err != nil {
		return nil, &OpError{Op: "begin", Err: err}
	}
	return &Tx{c: c.unobserved(), observed: c, ctx: ctx, attempt: 1, snapshot: o.readRevision()}, nil
}

// Commit makes all writes of the transaction at once, and ends it. It returns their revision, or 0 if there are none,
// in which case it makes no request.
//
// If another write has changed what the transaction has read, the error is ErrConflict, and the Key of its OpError is
// such a key. Begin again then, and also after ErrCompacted. After any error nothing is written, unless it is
// ErrUndetermined.
//
// The transaction becomes one Batch, whose limits apply. Its read keys and scanned ranges are the compares, and these
// ranges, which include those of DeleteRange, may have about 50,000 keys. ClearRange removes any number of keys.
func (tx *Tx) Commit() (_ Revision, err error) {
	defer tx.observe("Tx.Commit").end(&err)
	if err := tx.end("commit"); err != nil {
		return 0, err
	}
	revision, _, err := tx.commit("commit")
	return revision, err
}

// Rollback ends the transaction without writing anything. It makes no request, and does nothing after Commit, so it can
// be deferred.
func (tx *Tx) Rollback() { _ = tx.end("rollback") }

// end ends a transaction of Begin.
func (tx *Tx) end(op string) error {
	switch {
	case tx.ended.Load():
		return &OpError{Op: op, Err: ErrTxEnded}
	case tx.managed:
		return tx.fail(&OpError{Op: op, Err: errManaged})
	}
	tx.ended.Store(true)
	return nil
}

// Revision returns the snapshot. Before the first read it costs a request, which fixes the snapshot.
func (tx *Tx) Revision() (_ Revision, err error) {
	defer tx.observe("Tx.Revision").end(&err)
	if err := tx.check("revision", nil); err != nil {
		return 0, err
	}
	if tx.snapshot == 0 {
		newest, err := tx.c.Revision(tx.ctx)
		if err != nil {
			return 0, tx.fail(err)
		}
		tx.snapshot = newest
	}
	return tx.snapshot, nil
}

// Attempt returns how often Transact has called its function; 1 in the first call, and after Begin.
func (tx *Tx) Attempt() int { return tx.attempt }

// ReadOnly says that the transaction does not write: a write is an InvalidError, before or after it. What is read is
// not recorded for a commit, so the transaction can read any amount in bounded memory.
func (tx *Tx) ReadOnly() {
	if tx.check("read only", nil) != nil {
		return
	}
	if tx.readOnly = true; tx.hasWritten() {
		_ = tx.fail(&OpError{Op: "transact", Err: errReadOnly})
	}
}

// observe is Client.observe for a method of the transaction. One that has ended may be used from any goroutine, so it
// is not changed.
func (tx *Tx) observe(name string) *callReport {
	if tx.observed == nil {
		return nil
	}
	c, report := tx.observed.observe(tx.ctx, name)
	if !tx.ended.Load() {
		tx.c = c
	}
	return report
}

// check returns the error of an operation that must not begin.
func (tx *Tx) check(op string, key []byte) error {
	switch {
	case tx.ended.Load():
		return &OpError{Op: op, Key: key, Err: ErrTxEnded}
	case tx.err != nil:
		return tx.err
	case tx.ctx.Err() != nil:
		return tx.fail(&OpError{Op: op, Key: key, Err: tx.ctx.Err()})
	}
	return nil
}

// fail ends the transaction with an error, unless it has one. It returns that error.
func (tx *Tx) fail(err error) error {
	if tx.err == nil {
		tx.err = err
	}
	return tx.err
}
