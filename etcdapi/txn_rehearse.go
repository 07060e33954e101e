package etcdapi

// The delete of a range is rehearsed by a read before it holds any key. A failure of the commit or of the answer would leave its
// outcome open. The rehearsal refuses it with the reason instead, if a shard does not answer or if prev_kv does not fit the memory.

import (
	"context"
	"errors"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/rpc"
	"github.com/kiloraft/kiloraft/rpc/admission"
)

// refusalMarginMax is how long before the caller's deadline a rehearsal ends at most, so that the caller gets the reason.
const refusalMarginMax = 500 * time.Millisecond

// changesKeys reports whether the plan puts a key, or deletes one that has a value. It rehearses the deletes of ranges.
func (t *txn) changesKeys(ctx context.Context) (bool, error) {
	if t.mode == assumed { // see guardChange
		return slices.ContainsFunc(t.steps, txnStep.isWrite), nil
	}
	changes := slices.ContainsFunc(t.steps, txnStep.isPut)
	if deadline, ok := ctx.Deadline(); ok && slices.ContainsFunc(t.steps, txnStep.deletesRange) {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, deadline.Add(-min(time.Until(deadline)/5, refusalMarginMax)))
		defer cancel()
	}
	t.expectDeletes(changes)
	defer t.view.endPrefetch(ctx)
	var deleted keySet // by the steps before
	for i := range t.steps {
		step := &t.steps[i]
		if !step.isWrite() {
			continue
		}
		var found bool
		var err error
		switch {
		case t.needsRehearsal(step, changes):
			found, err = t.rehearseDelete(ctx, step, &deleted)
		case !changes:
			found, err = t.view.hasKey(ctx, step.keys)
		}
		if err != nil {
			return false, err
		}
		changes = changes || found
		if !step.isPut() && i+1 < len(t.steps) {
			deleted.add(step.keys)
		}
	}
	return changes, nil
}

func (s txnStep) deletesRange() bool { return s.isWrite() && s.keys.kind == manyKeys }

// needsRehearsal reports whether a step is rehearsed. changes says whether the plan is known to change a key.
func (t *txn) needsRehearsal(step *txnStep, changes bool) bool {
	return step.deletesRange() && (!changes || step.wantsPrevious() || t.view.s.spansShards(step.keys, 1))
}

// expectDeletes announces what changesKeys may read.
func (t *txn) expectDeletes(changes bool) {
	for i := range t.steps {
		step := &t.steps[i]
		switch o, rehearsed := (kvScan{keys: step.keys}), t.needsRehearsal(step, changes); {
		case rehearsed && step.wantsPrevious():
			t.view.expect(firstPageRead, o)
		case rehearsed:
			t.view.expect(unpacedCountRead, o)
		case !changes && step.isWrite() && step.keys.kind == oneKey:
			t.view.expect(keyRead, o)
		}
	}
}

// rehearseDelete reports whether the range of a step has a key.
func (t *txn) rehearseDelete(ctx context.Context, step *txnStep, earlier *keySet) (found bool, err error) {
	var keys int64
	if step.wantsPrevious() {
		keys, err = t.view.holdPrevious(ctx, step.keys, earlier)
	} else {
		keys, err = t.view.countUnpaced(ctx, step.keys)
	}
	gaveUp, ok := errors.AsType[*client.GaveUpError](err)
	switch {
	case errors.Is(err, client.ErrCompacted):
		err = errPlanAgain
	case ok && errors.Is(err, context.DeadlineExceeded) && !t.view.s.monitor.leaderless():
		err = status.Errorf(codes.Unavailable, "nothing was deleted, because the range could not be read%s; see `kiloraft doctor`",
			becauseOf(ctx, gaveUp))
	}
	return keys > 0, err
}

// holdPrevious holds the memory of the rows of a span that no earlier step deletes, and returns their number. It keeps no row.
func (v *kvView) holdPrevious(ctx context.Context, span keySpan, earlier *keySet) (keys int64, err error) {
	_, err = v.scan(ctx, kvScan{keys: span}, func(rows []client.KeyValue, _ bool) error {
		rows = slices.DeleteFunc(rows, func(kv client.KeyValue) bool { return earlier.overlaps(spanOf(kv.Key, nil)) })
		keys += int64(len(rows))
		return v.hold(ctx, rows...)
	})
	if err == admission.ErrAnswerTooLarge {
		err = status.Errorf(codes.ResourceExhausted, "nothing was deleted, because the node has no memory for prev_kv of %s or more; "+
			"delete without prev_kv or in smaller ranges", words.Plural(keys, "key"))
	}
	return keys, err
}

// countUnpaced counts the keys of a range for a write, which does not wait behind the counts of readers.
func (v *kvView) countUnpaced(ctx context.Context, keys keySpan) (int64, error) {
	if res, ok := v.readExpected(ctx, unpacedCountRead, kvScan{keys: keys}); ok {
		return res.count, res.err
	}
	done, err := rpc.ReserveScanSlot(ctx)
	if err != nil {
		return 0, err
	}
	defer done()
	return v.s.client.Count(ctx, keys.start, keys.end, v.at)
}
