package replica

import (
	"slices"

	"github.com/kiloraft/kiloraft/shard"
)

// recheck answers the caller if a compare fails, before the attempt holds any key, and calls next otherwise. A prepare
// would find that out, too, but each loser in turn would hold the keys for two log entries. Where the transaction has
// met another one, that has probably changed the keys.
func (t *transaction) recheck(next func()) {
	claim := func() { t.claimKeys(next) }
	switch w := t.w; {
	case !w.failsAsRead:
		next()
	case len(t.doubted) > 0:
		w.answerAsRead(t.doubted, t.batch.Else, claim)
	case isScreened(&t.batch):
		w.screen(t.batch.Compares, t.batch.Else, claim)
	case w.blockedUntil != 0 && len(t.own.Compares) > 0:
		w.answerAsRead(t.own.Compares, t.batch.Else, next)
	default:
		next()
	}
}

// lostShare returns a share whose compares do not hold, if that spares the transaction a decision. Otherwise it returns
// nil.
func (t *transaction) lostShare() *shard.Share {
	i := slices.IndexFunc(t.answers, func(a shareAnswer) bool { return a.known && a.err == nil && !a.result.Held })
	if i < 0 || !t.w.failsAsRead {
		return nil
	}
	return &t.answers[i].result.Share
}

// lose ends an attempt that has a lost share. The share's answer was true a moment ago, and names no revision. So the
// compares are read again, unless the caller has no use for that.
func (t *transaction) lose(share *shard.Share) {
	t.endParts()
	if t.batch.NoWait && len(t.batch.Else) == 0 {
		t.w.finish(shard.Response{})
		return
	}
	t.contended, t.doubted = nil, nil
	t.w.answerAsRead(share.Compares, t.batch.Else, t.again)
}

// evaluate reads a batch at its revision, wherever the keys are. Nothing was written, so the caller may try again after
// any error that is not final.
func (t *transaction) evaluate(batch *shard.Command, done func(shard.Response)) {
	t.w.r.store.evaluateAt(batch, batch.Revision, func(p shard.Response) {
		if p.Err != nil && !isFinal(p.Err) {
			p.Err = shard.ErrBusy
		}
		done(p)
	})
}
