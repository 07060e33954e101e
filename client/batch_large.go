package client

// A batch that deletes more than one log entry may hold is sent in its large form, in which every deleted range is a
// shard.KindDeleteAll. The cluster decides such a batch without reading the ranges, so it returns nothing but the revision R,
// whether the compares held, and an add that has failed. The client finds the results itself:
//
//	rehearse   read the results of both lists at the newest revision, and drop them
//	send       the compares and the writes
//	answer     read the results of the chosen list at R-1, with an overlay of its writes
//
// The state at R-1 never changes, so the answer is exact, and the same for every attempt.
//
// A failure of the answer leaves the caller with ErrUndetermined. The rehearsal makes that rare: a missing permission, a result
// that is too large and a shard without a majority refuse the batch while it holds no key.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/kiloraft/kiloraft/shard"
)

// has reports whether a list has an operation of a kind.
func (b *BatchRequest) has(kind shard.Kind) bool {
	is := func(o BatchOp) bool { return o.Kind == kind }
	return slices.ContainsFunc(b.Then, is) || slices.ContainsFunc(b.Else, is)
}

// enlarge sends a batch in its large form after it was refused as too large. It returns that refusal where there is no such form.
func (c *Client) enlarge(ctx context.Context, b *BatchRequest, o callOptions, refusal error) (BatchResult, error) {
	// The two forms record an operation in different keys. So a repeated call could miss what the first one has done.
	if o.operation != nil || !b.has(shard.KindDeleteRange) {
		return BatchResult{}, refusal
	}
	return c.largeBatch(ctx, b, o)
}

// largeBatch carries out a batch in its large form. If only the answer fails, the result has the revision.
func (c *Client) largeBatch(ctx context.Context, b *BatchRequest, o callOptions) (BatchResult, error) {
	cmd, err := b.largeCommand(c.keys, c.stampFloor(o))
	if err == nil && !b.noResults {
		err = c.rehearse(ctx, b)
	}
	if err != nil {
		return BatchResult{}, err
	}
	res, err := c.write(ctx, newCall(), cmd, o)
	if err != nil {
		return BatchResult{}, err
	}
	out := BatchResult{Held: res.Found, Revision: res.Revision, FailedKey: c.failedKey(&res)}
	executed := b.Then
	if !out.Held {
		executed = b.Else
	}
	if shard.FailedAdd(res.Results) >= 0 {
		isRead := func(o BatchOp) bool { return o.Kind == shard.KindGet || o.Kind == shard.KindScan }
		return BatchResult{}, addFailure(slices.DeleteFunc(slices.Clone(executed), isRead), res.Results)
	}
	if b.noResults {
		return out, nil
	}
	list := c.newListReader(ctx, res.Revision-1, o.lease)
	if out.Results, err = list.run(executed); err != nil {
		return out, fmt.Errorf("%w: it was carried out at revision %d, but its results could not be read: %v", ErrUndetermined, res.Revision, err)
	}
	setStampedKeys(out.Results, executed, res.Revision)
	if !list.wrote {
		out.Revision = 0
	}
	return out, nil
}

// largeCommand returns the command of the large form. The limits of a batch hold for all its operations, also for the reads.
func (b *BatchRequest) largeCommand(keys *namespace, floor Revision) (*shard.Command, error) {
	cmd, err := b.command(keys, floor)
	if err != nil {
		return nil, err
	}
	replaceKind(cmd, shard.KindDeleteAll, shard.KindDeleteRange)
	if err := cmd.Check(); err != nil {
		return nil, err
	}
	replaceKind(cmd, shard.KindDeleteRange, shard.KindDeleteAll)
	isRead := func(o shard.BatchOp) bool { return !o.IsWrite() }
	cmd.Then, cmd.Else = slices.DeleteFunc(cmd.Then, isRead), slices.DeleteFunc(cmd.Else, isRead)
	return cmd, nil
}

func replaceKind(cmd *shard.Command, old, kind shard.Kind) {
	for _, ops := range [...][]shard.BatchOp{cmd.Then, cmd.Else} {
		for i := range ops {
			if ops[i].Kind == old {
				ops[i].Kind = kind
			}
		}
	}
}

func (c *Client) rehearse(ctx context.Context, b *BatchRequest) error {
	newest, err := c.Revision(ctx)
	for _, ops := range [...][]BatchOp{b.Then, b.Else} {
		if err == nil {
			_, err = c.newListReader(ctx, newest, 0).run(ops)
		}
		if errors.As(err, new(*CounterError)) {
			err = nil // only the cluster knows which list is carried out, and on which values
		}
	}
	if errors.Is(err, ErrCompacted) {
		return nil // somebody has compacted meanwhile, which is no reason to refuse a write
	}
	if op, ok := errors.AsType[*OpError](err); ok {
		return op.Err
	}
	return err
}

// listReader reads what a list returns if it is carried out right after a revision. It writes nothing.
type listReader struct {
	tx    *Tx     // has the state before the list, and the writes so far; it is never committed
	lease LeaseID // of the puts and adds that name none
	size  shard.BatchSize
	wrote bool // the list changes a key

	uncounted []deletedSpan
}

// deletedSpan is a span whose keys count for the result of one delete.
type deletedSpan struct {
	shard.Span
	result *OpResult
}

// countsAtOnce bounds the deleted spans that are counted side by side.
const countsAtOnce = 32

func (c *Client) newListReader(ctx context.Context, before Revision, lease LeaseID) *listReader {
	return &listReader{tx: &Tx{c: c, ctx: ctx, snapshot: before}, lease: lease}
}

// revision returns that of the list's writes.
func (l *listReader) revision() Revision { return l.tx.snapshot + 1 }

func (l *listReader) run(ops []BatchOp) (results []OpResult, err error) {
	results = make([]OpResult, len(ops))
	for i := range ops {
		o, res := &ops[i], &results[i]
		res.Key = o.Key
		switch o.Kind {
		case shard.KindGet:
			err = l.get(o, res)
		case shard.KindScan:
			err = l.scan(o, res)
		case shard.KindDeleteRange, shard.KindDeleteAll:
			err = l.deleteRange(o.Key, o.End, res)
		case shard.KindDeleteIfPresent:
			err = l.deleteRange(o.Key, append(slices.Clip(o.Key), 0), res)
		case shard.KindAdd:
			err = l.add(o, res)
		case shard.KindAppend:
			res.Revision, l.wrote = l.revision(), true
		default:
			write := *o
			write.Lease = cmp.Or(o.Lease, l.lease)
			l.tx.writes.set(write)
			res.Revision, l.wrote = l.revision(), true
		}
		if err != nil {
			return nil, err
		}
	}
	if err := l.countDeleted(); err != nil {
		return nil, err
	}
	return results, nil
}

func (l *listReader) get(o *BatchOp, res *OpResult) (err error) {
	kv, err := l.tx.GetSnapshot(o.Key)
	if errors.Is(err, ErrNotFound) {
		return nil
	}
	if err == nil {
		l.size.Bytes += uint64(len(kv.Value))
		res.KeyValue, err = l.complete(kv)
	}
	return err
}

// add notes an add as the put of its sum.
func (l *listReader) add(o *BatchOp, res *OpResult) error {
	old, err := l.tx.GetSnapshot(o.Key)
	if err != nil && !errors.Is(err, ErrNotFound) {
		return err
	}
	found := err == nil
	if res.Sum, err = shard.AddToCounter(o.Key, old.Value, found, o.Delta); err != nil {
		return err
	}
	res.Value, res.Revision, l.wrote = shard.FormatCounter(res.Sum), l.revision(), true
	lease := old.Lease
	if !found {
		lease = cmp.Or(o.Lease, l.lease)
	}
	res.KeyMeta = old.AfterPut(res.Revision, lease)
	l.tx.writes.set(BatchOp{Kind: shard.KindPut, Key: o.Key, Value: res.Value, Lease: lease})
	return nil
}

func (l *listReader) scan(o *BatchOp, res *OpResult) error {
	options := ScanOptions{Start: o.Key, End: o.End, Reverse: o.Reverse, KeysOnly: o.KeysOnly,
		PageRows: defaultPageRows} // all rows are read
	if o.Limit > 0 {
		options.Limit = o.Limit + 1
	}
	for kv, err := range l.tx.ScanSnapshot(options) {
		if err != nil {
			return err
		}
		if res.More = o.Limit > 0 && len(res.Rows) == o.Limit; res.More {
			break
		}
		l.size.Rows++
		l.size.Bytes += uint64(len(kv.Key) + len(kv.Value))
		if kv, err = l.complete(kv); err != nil {
			return err
		}
		res.Rows = append(res.Rows, kv)
	}
	return nil
}

// complete adds to a row that the list has put what the cluster records for it. It refuses a list that has read too much.
func (l *listReader) complete(kv KeyValue) (KeyValue, error) {
	if err := l.size.Refusal(); err != nil || kv.Revision != 0 {
		return kv, err
	}
	old, err := l.tx.c.GetAt(l.tx.ctx, kv.Key, l.tx.snapshot)
	if err != nil && !errors.Is(err, ErrNotFound) {
		return kv, err
	}
	kv.Revision = l.revision()
	put, _ := l.tx.writes.get(kv.Key)
	kv.KeyMeta = old.AfterPut(kv.Revision, put.Lease)
	return kv, nil
}

// deleteRange notes the keys that no earlier range of the list has deleted. The list writes no single key within the
// range.
func (l *listReader) deleteRange(start, end []byte, res *OpResult) error {
	span, err := userSpan(start, end)
	if err != nil {
		return err
	}
	for _, gap := range l.tx.deleted.Gaps(span) {
		l.uncounted = append(l.uncounted, deletedSpan{gap, res})
	}
	l.tx.deleteSpan(span)
	return nil
}

// countDeleted completes the results of deleteRange.
func (l *listReader) countDeleted() error {
	for spans := range slices.Chunk(l.uncounted, countsAtOnce) {
		keys, errs := make([]int64, len(spans)), make([]error, len(spans))
		var counts sync.WaitGroup
		for i, s := range spans {
			counts.Go(func() { keys[i], errs[i] = l.tx.c.Count(l.tx.ctx, s.Start[1:], s.End[1:], l.tx.snapshot) })
		}
		counts.Wait()
		for i, s := range spans {
			if errs[i] != nil {
				return errs[i]
			}
			if keys[i] > 0 {
				s.result.Deleted += int(keys[i])
				s.result.Revision, l.wrote = l.revision(), true
			}
		}
	}
	return nil
}
