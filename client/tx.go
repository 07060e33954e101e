package client

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kiloraft/kiloraft/network/retry"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/ordered"
)

// Transact calls f, which reads and writes through tx, and commits all of it at once: as if nobody else
// had written between its first read and its last write. It returns the revision of the commit, or 0 if
// f wrote nothing.
//
// If another write has changed what f has read, or if that is compacted or older than the retention by now, nothing
// is written, and f is called again after a pause, until ctx ends. So f should have no effects but those
// through tx, or look at Tx.Attempt. Conflicts are found when f returns: keep f short, and read no more
// than it needs.
//
// An error that f returns is returned as it is. After an error, or a panic of f, nothing is written. The
// exception is ErrUndetermined from the commit itself: it may have taken effect, and f is not called again.
//
// What f has read and written becomes one Batch, whose limits apply: at most 10,000 written keys, 30,000 read keys
// and scanned ranges, and about 50,000 keys in these ranges, which include those of Tx.DeleteRange. Tx.ClearRange
// removes any number of keys. A transaction that only reads has no such limits.
func (c *Client) Transact(ctx context.Context, f func(tx *Tx) error) (Revision, error) {
	var turn chan struct{}
	priority := false
	defer func() {
		if turn != nil {
			c.turns.leave(turn)
		}
	}()
	age, refusals := Revision(0), 0
	for attempt := 1; ; attempt++ {
		tx := &Tx{c: c, ctx: ctx, attempt: attempt, age: age, gets: map[string]Revision{}}
		tx.refusals = refusals
		revision, err := tx.run(f)
		refusals = tx.refusals
		if tx.conflict == nil {
			return revision, err
		}
		if age == 0 {
			age = tx.snapshot
		}
		if turn == nil {
			turn = c.turns.join()
		}
		if priority {
			err = pauseAfterConflict(ctx, attempt)
		} else {
			priority, err = waitForTurn(ctx, turn)
		}
		if err != nil {
			return 0, &OpError{Op: "transact", Err: &GaveUpError{Cause: err, Attempts: attempt, Last: tx.conflict}}
		}
	}
}

var (
	errConflict = errors.New("other writes have changed what the transaction had read")
	errReadOnly = &InvalidError{Field: "transaction", Reason: "is read-only, and writes"}
)

// If many transactions want the same keys, each that is repeated at once makes others fail, and few succeed. So
// those of a client are repeated one at a time, until they commit. Several clients spread their attempts.
const (
	// turnWaitMax bounds the wait for the turn: the transaction that has it may be slow, and want other keys. After
	// it the transaction tries once more, and keeps its place.
	turnWaitMax = time.Second
	// The bound of the pause between two attempts doubles from min to max.
	conflictPauseMin = time.Millisecond
	conflictPauseMax = 64 * conflictPauseMin
)

// turns has the transactions that are repeated, in order of their first conflicts.
type turns struct {
	mu  sync.Mutex
	all []chan struct{} // the first is closed: it has the turn
}

func (t *turns) join() (turn chan struct{}) {
	t.mu.Lock()
	defer t.mu.Unlock()
	turn = make(chan struct{})
	if t.all = append(t.all, turn); len(t.all) == 1 {
		close(turn)
	}
	return turn
}

func (t *turns) leave(turn chan struct{}) {
	t.mu.Lock()
	defer t.mu.Unlock()
	place := slices.Index(t.all, turn)
	if t.all = slices.Delete(t.all, place, place+1); place == 0 && len(t.all) > 0 {
		close(t.all[0])
	}
}

// waitForTurn returns when the transaction has the turn, or after turnWaitMax.
func waitForTurn(ctx context.Context, turn chan struct{}) (has bool, err error) {
	t := time.NewTimer(turnWaitMax)
	defer t.Stop()
	select {
	case <-turn:
		return true, nil
	case <-t.C:
		return false, nil
	case <-ctx.Done():
		return false, ctx.Err()
	}
}

func pauseAfterConflict(ctx context.Context, attempt int) error {
	_ = retry.Sleep(ctx, rand.N(retry.Backoff{Min: conflictPauseMin, Max: conflictPauseMax}.Pause(attempt)))
	return ctx.Err()
}

// Tx is one attempt of a transaction. All its reads are of one revision, the newest when the first of
// them began, and also see the transaction's own writes, whose Revision is 0.
//
// Any error but ErrNotFound ends the attempt: all later calls return it, and so does Transact, even if the
// function ignores it. A Tx is not safe for concurrent use. After the function has returned, its methods
// fail with ErrTxEnded.
type Tx struct {
	c        *Client
	ctx      context.Context
	attempt  int
	refusals int         // attempts that have ended with ErrLeaseNotFound
	ended    atomic.Bool // the function has returned: nothing below is used by methods any more

	err      error // that ended the attempt
	conflict error // why the function is called again; nil: it is not
	readOnly bool
	snapshot Revision // of all reads; 0: nothing was read yet
	age      Revision // snapshot of the first attempt; 0: this is the first

	// What was read, without snapshot reads: keys with the revisions of their values, 0 if they had
	// none, and the parts of scanned ranges that the function has seen.
	gets  map[string]Revision
	scans []*scannedRange

	writes     ordered.Map[BatchOp] // puts and deletes by their keys
	valueBytes int                  // of writes
	shared     []*sharedLease       // of the puts with a TTL

	deleted ordered.Spans // that are deleted whole; writes within them came later
	cleared bool          // ClearRange has added one, whose keys are not known
	// namedDeletes are the keys of those spans. If there are more than shard.BatchListMax, some may be missing.
	namedDeletes map[string]bool
}

// Attempt returns how often the function was called for this transaction; 1 in the first call.
func (tx *Tx) Attempt() int { return tx.attempt }

// ReadOnly says that the function does not write: a write is an InvalidError, before or after it. What is
// read is not recorded.
func (tx *Tx) ReadOnly() {
	if tx.check("read only", nil) != nil {
		return
	}
	if tx.readOnly = true; tx.hasWritten() {
		_ = tx.fail(&OpError{Op: "transact", Err: errReadOnly})
	}
}

// Get reads the value of a key. It fails with ErrNotFound if the key has none. The result's key is the
// caller's slice; its value belongs to the caller.
func (tx *Tx) Get(key []byte) (KeyValue, error) { return tx.get(key, true) }

// GetSnapshot is Get for a value that may change before the commit: that is no conflict.
func (tx *Tx) GetSnapshot(key []byte) (KeyValue, error) { return tx.get(key, false) }

// Scan returns the rows of a range, as Client.Scan does. Only the part that was read can conflict: up to
// the last row that the function has seen, if a limit or the function ends the scan. Writes that are made
// during a scan are not visible to it. The options Revision and At are refused.
func (tx *Tx) Scan(o ScanOptions) iter.Seq2[KeyValue, error] { return tx.scan(o, true) }

// ScanSnapshot is Scan for rows that may change before the commit: that is no conflict.
func (tx *Tx) ScanSnapshot(o ScanOptions) iter.Seq2[KeyValue, error] { return tx.scan(o, false) }

// Put writes a value when the transaction commits. It keeps neither slice. It takes WithTTL, or WithLease; the commit
// checks that the lease is alive.
func (tx *Tx) Put(key, value []byte, opts ...CallOption) error {
	o, err := collectOptions(takesLease|takesTTL, opts)
	if err == nil && o.ttl != nil && tx.check("put", key) == nil {
		o.lease, err = tx.leaseFor(*o.ttl)
	}
	if err != nil && tx.check("put", key) == nil {
		return tx.fail(&OpError{Op: "put", Key: key, Err: err})
	}
	return tx.write("put", BatchOp{Kind: shard.KindPut, Key: key, Value: value, Lease: o.lease})
}

func (tx *Tx) leaseFor(ttl time.Duration) (LeaseID, error) {
	l, err := tx.c.leaseFor(tx.ctx, ttl)
	if err != nil {
		return 0, err
	}
	if !slices.Contains(tx.shared, l) {
		tx.shared = append(tx.shared, l)
	}
	return l.id, nil
}

// Delete removes a key when the transaction commits, whether it has a value or not. It does not keep the
// slice.
func (tx *Tx) Delete(key []byte) error { return tx.write("delete", DeleteOp(key)) }

// run calls the function and commits.
func (tx *Tx) run(f func(*Tx) error) (Revision, error) {
	err := tx.call(f)
	if err == nil {
		err = tx.err
	}
	if err != nil || !tx.hasWritten() {
		return 0, err
	}
	return tx.commit()
}

func (tx *Tx) call(f func(*Tx) error) error {
	defer tx.ended.Store(true) // also if f panics
	return f(tx)
}

func (tx *Tx) commit() (Revision, error) {
	b := BatchRequest{Compares: tx.compares(), noWait: true, age: tx.age, noResults: true}
	res, err := tx.send(&b)
	switch {
	case err == nil && !res.Held:
		tx.conflict = errConflict
	case (errors.Is(err, ErrCompacted) || errors.Is(err, shard.ErrConflict)) && !errors.Is(err, ErrUndetermined):
		tx.conflict = err
	case isLeaseRefused(err) && len(tx.shared) > 0 && tx.refusals+1 < sharedLeaseAttempts:
		for _, l := range tx.shared {
			l.discard()
		}
		tx.conflict, tx.refusals = err, tx.refusals+1
	case errors.Is(err, ErrRangeTooWide) && len(tx.namedDeletes) > 0:
		err = fmt.Errorf("%w, or delete with Tx.ClearRange, which does not read the range", err)
		return 0, &OpError{Op: "transact", Err: err}
	case err != nil:
		return 0, &OpError{Op: "transact", Key: b.Then[0].Key, Err: err}
	}
	return res.Revision, nil
}

// compares returns the conditions under which nothing that was read has changed since the snapshot.
// Scanned ranges that touch become one. Keys within them need no condition of their own.
func (tx *Tx) compares() (all []Compare) {
	ranges := mergeSpans(tx.readSpans())
	for _, r := range ranges {
		all = append(all, Unchanged(r.Start[1:], r.End[1:], tx.snapshot))
	}
	for _, key := range slices.Sorted(maps.Keys(tx.gets)) {
		fullKey := shard.UserKey([]byte(key))
		for len(ranges) > 0 && bytes.Compare(ranges[0].End, fullKey) <= 0 {
			ranges = ranges[1:]
		}
		switch revision := tx.gets[key]; {
		case len(ranges) > 0 && ranges[0].Contains(fullKey):
		case revision == 0:
			all = append(all, Compare{Key: fullKey[1:], If: IfAbsent()})
		default:
			all = append(all, Compare{Key: fullKey[1:], If: IfRevision(revision)})
		}
	}
	return all
}

// mergeSpans returns the union of spans, in order. It sorts them.
func mergeSpans(spans []shard.Span) (merged []shard.Span) {
	slices.SortFunc(spans, func(a, b shard.Span) int { return bytes.Compare(a.Start, b.Start) })
	for _, s := range spans {
		last := len(merged) - 1
		switch {
		case isEmpty(s):
		case last < 0 || bytes.Compare(merged[last].End, s.Start) < 0:
			merged = append(merged, s)
		case bytes.Compare(merged[last].End, s.End) < 0:
			merged[last].End = s.End
		}
	}
	return merged
}

// writesIn returns the writes to [start, end), in order; empty bounds: unbounded.
func (tx *Tx) writesIn(start, end []byte) []BatchOp {
	return slices.Collect(tx.writes.Range(start, end))
}

func (tx *Tx) hasWritten() bool { return tx.writes.Len() > 0 || !tx.deleted.IsEmpty() }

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

// fail ends the attempt with an error, which it returns.
func (tx *Tx) fail(err error) error {
	if tx.err = err; errors.Is(err, ErrCompacted) {
		tx.conflict = err
	}
	return err
}

func (tx *Tx) write(op string, w BatchOp) error {
	if err := tx.check(op, w.Key); err != nil {
		return err
	}
	if err := tx.buffer(w); err != nil {
		return tx.fail(&OpError{Op: op, Key: w.Key, Err: err})
	}
	return nil
}

// buffer copies a write. It refuses what the commit could not write, so that a function that never ends
// needs no more memory than a batch may have.
func (tx *Tx) buffer(w BatchOp) error {
	if tx.readOnly {
		return errReadOnly
	}
	if err := shard.CheckKey(shard.UserKey(w.Key)); err != nil {
		return err
	}
	if err := shard.CheckValue(w.Value); err != nil {
		return err
	}
	w.Key, w.Value = bytes.Clone(w.Key), bytes.Clone(w.Value)
	replaced, _ := tx.writes.Get(w.Key)
	tx.valueBytes += len(w.Value) - len(replaced.Value)
	tx.writes.Set(w.Key, w)
	switch {
	case tx.writes.Len() > shard.BatchListMax:
		return &InvalidError{Field: "transaction", Reason: fmt.Sprintf("writes more than %d keys", shard.BatchListMax)}
	case tx.valueBytes > shard.RequestBytesMax:
		return &InvalidError{Field: "transaction", Reason: fmt.Sprintf("writes more than %d bytes", shard.RequestBytesMax)}
	}
	return nil
}

func (tx *Tx) get(key []byte, conflicts bool) (KeyValue, error) {
	if err := tx.check("get", key); err != nil {
		return KeyValue{}, err
	}
	if own, ok := tx.writes.Get(key); ok || tx.isDeleted(key) {
		if own.Kind != shard.KindPut {
			return KeyValue{}, &OpError{Op: "get", Key: key, Err: ErrNotFound}
		}
		return KeyValue{Key: key, Value: bytes.Clone(own.Value)}, nil
	}
	if err := tx.takeSnapshot(); err != nil {
		return KeyValue{}, err
	}
	kv, err := tx.c.GetAt(tx.ctx, key, tx.snapshot)
	if err != nil && !errors.Is(err, ErrNotFound) {
		return KeyValue{}, tx.fail(err)
	}
	if conflicts && !tx.readOnly {
		tx.gets[string(key)] = kv.Revision
	}
	return kv, err
}

// takeSnapshot determines the revision of all reads before the first one.
func (tx *Tx) takeSnapshot() (err error) {
	if tx.snapshot != 0 {
		return nil
	}
	if tx.snapshot, err = tx.c.Revision(tx.ctx); err != nil {
		return tx.fail(err)
	}
	return nil
}

func (tx *Tx) scan(o ScanOptions, conflicts bool) iter.Seq2[KeyValue, error] {
	return func(yield func(KeyValue, error) bool) {
		span, err := tx.beginScan(&o)
		if err != nil {
			yield(KeyValue{}, err)
			return
		}
		scanned := &scannedRange{seen: shard.Span{Start: span.Start, End: span.Start}, stored: tx.deleted.Gaps(span)}
		seen := &scanned.seen
		if o.Reverse {
			seen.Start, seen.End = span.End, span.End
		}
		if conflicts && !tx.readOnly {
			tx.scans = append(tx.scans, scanned)
		}
		rows := 0
		for kv, err := range tx.rows(o) {
			if err != nil {
				yield(KeyValue{}, tx.fail(err))
				return
			}
			// Before yield, which need not return: the function may use iter.Pull.
			if o.Reverse {
				seen.Start = shard.UserKey(kv.Key)
			} else {
				seen.End = append(shard.UserKey(kv.Key), 0)
			}
			if rows++; !yield(kv, nil) || rows == o.Limit {
				return
			}
			if err := tx.check("scan", o.Start); err != nil {
				yield(KeyValue{}, err)
				return
			}
		}
		*seen = span
	}
}

// beginScan checks the options of a scan, and returns its range.
func (tx *Tx) beginScan(o *ScanOptions) (shard.Span, error) {
	if err := tx.check("scan", o.Start); err != nil {
		return shard.Span{}, err
	}
	span, err := userSpan(o.Start, o.End)
	if o.Revision != 0 || o.At != nil {
		err = &InvalidError{Field: "revision", Reason: "is not an option of a scan in a transaction, which reads at one revision"}
	}
	if err != nil {
		return span, tx.fail(&OpError{Op: "scan", Key: o.Start, Err: err})
	}
	return span, tx.takeSnapshot()
}

// rows returns the rows of a range at the snapshot, with the transaction's own writes in their places.
// There may be more than the limit.
func (tx *Tx) rows(o ScanOptions) iter.Seq2[KeyValue, error] {
	own := tx.writesIn(o.Start, o.End)
	if o.Reverse {
		slices.Reverse(own)
	}
	o.Revision = tx.snapshot
	if o.Limit > 0 {
		o.Limit += len(own) // each may hide a row
	}
	stored := tx.storedRows(o)
	return func(yield func(KeyValue, error) bool) {
		yieldFirst := func() bool {
			w := own[0]
			own = own[1:]
			if w.Kind == shard.KindDelete {
				return true
			}
			kv := KeyValue{Key: bytes.Clone(w.Key)}
			if !o.KeysOnly {
				kv.Value = bytes.Clone(w.Value)
			}
			return yield(kv, nil)
		}
		for kv, err := range stored {
			for err == nil && len(own) > 0 && isBefore(own[0].Key, kv.Key, o.Reverse) {
				if !yieldFirst() {
					return
				}
			}
			if err == nil && len(own) > 0 && bytes.Equal(own[0].Key, kv.Key) {
				continue // the transaction's write follows, before the next row
			}
			if !yield(kv, err) {
				return
			}
		}
		for len(own) > 0 {
			if !yieldFirst() {
				return
			}
		}
	}
}

// isBefore reports whether a scan passes key a before b.
func isBefore(a, b []byte, reverse bool) bool {
	if reverse {
		a, b = b, a
	}
	return bytes.Compare(a, b) < 0
}
