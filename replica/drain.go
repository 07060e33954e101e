package replica

import (
	"errors"
	"time"

	"github.com/kiloraft/kiloraft/replica/machine"
	"github.com/kiloraft/kiloraft/shard"
)

const (
	drainWaitMax  = time.Second // for the transactions that have begun
	drainInterval = 20 * time.Millisecond
)

// drainTimeMax is how long new transactions are held up while those that have begun are ending. A part that lasts longer
// probably belongs to a shard without a quorum.
func (s *Store) drainTimeMax() time.Duration { return drainWaitMax + s.cfg.RoundTrip.Times(6) }

// withoutTransactions proposes a split or a freeze once the shard has no part and no decision: the state of a transaction belongs to
// one shard. Meanwhile no transaction begins here. A sweep may take long, and is not waited for. The caller has set changeInFlight.
//
// propose is called again if a transaction has got into the log before its proposal. done is called once.
func (r *Replica) withoutTransactions(propose func(ended func(error)), done func(error)) {
	e := r.store.cfg.Env
	r.draining.Store(true)
	began, waitMax := e.Now(), r.store.drainTimeMax()
	var try func()
	ended := func(err error) {
		var notReady *shard.NotReadyError
		if errors.As(err, &notReady) && notReady.Reason == machine.ReasonTransaction && e.Now()-began < waitMax {
			e.AfterFunc(drainInterval, r.store.timerQueue, try)
			return
		}
		r.draining.Store(false)
		done(err)
	}
	try = func() {
		s, _ := r.State()
		if err := machine.CheckNoTransactions(&s); err != nil {
			ended(err)
			return
		}
		propose(ended)
	}
	try()
}
