package replica

// A batch with a KindDeleteAll is large. Its coordinator differs from that of other transactions (transaction.go):
//
//   - It coordinates also within one shard, and for ranges in any number of shards.
//   - It decides also if the compares fail. The caller reads its results at the revision before the decision.
//   - It needs nothing of a share's result but whether the compares hold, and whether an add fails.

import (
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
)

var errDecisionTooLarge = shard.InputBatch.Invalidf("has keys in so many shards that their borders take more than 4 MiB; use smaller ranges")

// shardsMax returns in how many shards a batch may lie, unless it is large. Only operations on ranges have a bound: each
// shard may answer a scan with a full page, and the refusal of a delete makes its client send a large batch.
func shardsMax(batch *shard.Command) int {
	onRange := func(o shard.BatchOp) bool { return o.IsOnRange() }
	if slices.ContainsFunc(batch.Then, onRange) || slices.ContainsFunc(batch.Else, onRange) {
		return shard.TransactionShardsMax
	}
	return math.MaxInt
}

// sharesIn returns the shares of the other shards. It refuses an attempt with too many.
func (t *transaction) sharesIn(spans []shard.Span) ([]shard.Share, error) {
	if !t.large && len(spans) >= shardsMax(&t.batch) {
		return nil, errTooManyShards
	}
	shares, err := t.batch.Shares(spans)
	size := 0
	for i := range shares {
		size += len(t.keyOf(&shares[i]))
	}
	if size > shard.DecisionBytesMax {
		return nil, errDecisionTooLarge
	}
	return shares, err
}

// earlierSweep returns the sweep that an earlier attempt of the operation has begun, or nil. It spares the attempt the wait for that sweep.
func (t *transaction) earlierSweep(parts []*shard.Part) *shard.Part {
	for _, p := range parts {
		if t.large && t.batch.Retry && p.IsSweep() && p.Prepare.Transaction.Op == t.batch.Op {
			return p
		}
	}
	return nil
}

// isSilence reports whether a shard has given no answer in all the time of a transaction.
func isSilence(err error) bool {
	gaveUp, ok := errors.AsType[*router.GaveUpError](err)
	return ok && !errors.Is(gaveUp.Last, shard.ErrBusy)
}

// errSilentShard refuses a large batch for good. A caller that tried again by itself would block the ranges in all other shards for
// as long as the outage lasts.
var errSilentShard error = &shard.NotReadyError{Reason: fmt.Sprintf("the delete is refused whole: one of its shards "+
	"has not answered for %v, and needs a majority of its replicas (see `kiloraft doctor`)", transactionTimeout)}

// largeResult returns the result of a large batch that was decided at a revision. It needs the shares' results of
// operations only if the batch has an add.
func largeResult(batch *shard.Command, all []shard.ShareResult, revision shard.Revision) shard.Result {
	held, ops := allHeld(all), batch.Then
	if batch.HasAdd() {
		if res := mergeShares(batch, all, held, revision); shard.FailedAdd(res.Results) >= 0 {
			return res
		}
	}
	if !held {
		ops = batch.Else
	}
	res := shard.Result{Revision: revision, Found: held, FailedKey: shard.FailedKey(all),
		Results: make([]shard.Result, len(ops))}
	for i := range res.Results {
		res.Results[i].Revision = revision
	}
	return res
}
