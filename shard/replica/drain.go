package replica

import (
	"errors"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

const (
	drainWaitMax  = time.Second // for the transactions that have begun
	drainInterval = 20 * time.Millisecond
)

// withoutTransactions proposes a split or a freeze once the shard has no part and no decision: the state of a transaction belongs to
// one shard. Meanwhile no transaction begins here. The caller has set changeInFlight.
//
// propose is called again if it ends with a NotReadyError while a transaction has got into the log before it. done is called once.
func (r *Replica) withoutTransactions(propose func(ended func(error)), done func(error)) {
	e := r.store.cfg.Env
	r.splitting.Store(true)
	began := e.Now()
	var try func()
	ended := func(err error) {
		var notReady *shard.NotReadyError
		if errors.As(err, &notReady) && r.hasTransactions() && e.Now()-began < drainWaitMax {
			e.AfterFunc(drainInterval, r.store.timerQueue, try)
			return
		}
		r.splitting.Store(false)
		done(err)
	}
	try = func() {
		if r.hasTransactions() {
			ended(&shard.NotReadyError{Shard: r.shardID, Reason: "a transaction over several shards has not ended"})
			return
		}
		propose(ended)
	}
	try()
}

func (r *Replica) hasTransactions() bool {
	s, _ := r.State()
	return len(s.Parts)+len(s.Decisions) > 0
}
