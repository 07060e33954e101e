package replica

import (
	"slices"

	"github.com/kiloraft/kiloraft/shard"
)

// recheck reads the compares of the shard where the transaction has met another one, which has probably changed these
// keys. It answers the caller if one fails, as after isLost, and calls next otherwise. A prepare would find that out,
// too, but each loser in turn would hold the keys for two log entries.
func (t *transaction) recheck(next func()) {
	s, compares := t.w.r.store, t.doubted
	if len(compares) == 0 && (t.conflicts > 0 || t.w.blockedUntil != 0) {
		compares = t.own.Compares
	}
	if len(compares) == 0 || !t.mayBeLost() {
		next()
		return
	}
	// A batch must have an operation. This one returns next to nothing.
	key := compares[0].Key
	scan := shard.BatchOp{Kind: shard.KindScan, Key: key, End: append(slices.Clip(key), 0), Limit: 1, KeysOnly: true}
	read := shard.Command{Kind: shard.KindBatch, Compares: compares, Else: []shard.BatchOp{scan}}
	s.do(&read, transactionTimeout, func(res shard.Result, err error) {
		switch {
		case err == nil && !res.Found:
			t.w.finish(shard.Response{})
		case s.cfg.Env.Now()-t.began > transactionTimeout:
			t.w.finish(shard.Response{Err: shard.ErrBusy})
		default:
			next() // the prepare meets any error that lasts
		}
	})
}
