package client

import (
	"cmp"
	"context"
	"errors"
	"sync/atomic"

	"github.com/kiloraft/kiloraft/shard/ordered"
)

// Tx is a transaction. All its reads are of one revision, its snapshot, and also see its own writes, whose Revision is
// 0. It keeps the writes in memory until its commit, which makes them at once, unless what it has read has changed.
//
// Until then the cluster knows nothing of a Tx, unless it calls ReserveOnConflict. It holds no lock, lease or goroutine,
// and may simply be dropped. Once its snapshot is compacted or older than the retention, its reads and its commit may
// fail with ErrCompacted.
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
	reserves    bool        // ReserveOnConflict was called
	handovers   int         // in a row that have led to its snapshot (contenders.go)
	operation   *Operation  // of the commit; nil: the router chooses one
	ended       atomic.Bool // only the commit uses what follows

	err      error // the first one
	readOnly bool
	snapshot Revision // of all reads; 0: the first read brings it

	reads       map[string]keyRead
	cachedBytes int        // of reads
	ranges      readRanges // without those of ScanSnapshot
	guards      []Compare  // each names its namespace

	writes     writeBuffer
	appends    []BatchOp
	valueBytes int // of writes and appends

	stamps         ordered.Spans // see pendingStamps
	stampedAppends int           // that stamps has

	hidden  ordered.Spans // in which no row of the snapshot is visible (tx_merge.go)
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
//
// WithOperation makes the commit take effect once, even if the program repeats the whole transaction after a restart.
// The snapshot is then the operation's StartRevision, unless AtRevision is given too. So a repetition reads the same
// state. It must make the same writes with the same guards, and then gets the same result. After ErrConflict or
// ErrGuardFailed, begin again with a new operation. Such a transaction refuses WithTTL, needs the permission to read a
// range that it clears, and fails with an OutcomeLostError where another one would with ErrCompacted.
func (c *Client) Begin(ctx context.Context, opts ...CallOption) (*Tx, error) {
	o, err := collectOptions(takesRevision|takesOperation, opts)
	if err != nil {
		return nil, &OpError{Op: "begin", Err: err}
	}
	tx := &Tx{c: c.unobserved(), observed: c, ctx: ctx, attempt: 1, snapshot: o.readRevision(), operation: o.operation}
	if o.operation != nil {
		tx.snapshot = cmp.Or(tx.snapshot, o.operation.StartRevision)
	}
	return tx, nil
}

// Commit makes all writes of the transaction at once, and ends it. It returns their revision, or 0 if there are none,
// in which case it makes no request, unless the transaction has a Guard.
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
	return tx.fixSnapshot()
}

func (tx *Tx) fixSnapshot() (Revision, error) {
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
	if tx.err != nil {
		return tx.err
	}
	tx.err = err
	if failed, ok := errors.AsType[*OpError](err); ok && tx.hidesOutcome(err) {
		tx.err = &OpError{Op: failed.Op, Key: failed.Key, Err: snapshotLost()}
	}
	return tx.err
}

// hidesOutcome reports whether err is an ErrCompacted of a transaction that may have committed, in this program or an
// earlier one. A caller begins again after ErrCompacted, and would commit twice.
func (tx *Tx) hidesOutcome(err error) bool {
	return errors.Is(err, ErrCompacted) && (tx.operation != nil || errors.Is(err, ErrUndetermined))
}

func snapshotLost() error {
	return &OutcomeLostError{Reason: "its snapshot is older than the retention"}
}
