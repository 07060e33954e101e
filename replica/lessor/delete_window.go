package lessor

import (
	"time"

	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
)

// deleteWindow bounds the batches of deletes that are in flight, because other writes queue behind them. The rest wait
// in order of arrival.
type deleteWindow struct {
	waiting  []deletion
	inFlight int // the sum of their costs
}

// deletion is one batch of deletes.
type deletion struct {
	command func() shard.Command // is called when the batch is sent
	cost    int
	timeout time.Duration
	sent    func() // may be nil
	done    func(shard.Revision, error)
}

const (
	// A key costs 1, and a log entry entryCost. Batches are sent while less than windowCost is in flight.
	entryCost  = 4
	windowCost = 3000

	deleteTimeout = 5 * time.Second
	// largeDeleteTimeout is longer than a coordinator tries.
	largeDeleteTimeout = 15 * time.Second
)

// namedDeletion returns the batch that names some keys, which lie in at most so many shards.
func namedDeletion(keys []shard.LeasedKey, shards int, closed shard.Revision) deletion {
	d := deletion{cost: len(keys) + shards*entryCost, timeout: deleteTimeout}
	d.command = func() shard.Command { return deleteCommand(keys, closed) }
	if shards > shard.TransactionShardsMax {
		d.timeout = largeDeleteTimeout
	}
	return d
}

func deleteCommand(keys []shard.LeasedKey, closed shard.Revision) shard.Command {
	c := shard.Command{Kind: shard.KindBatch, Then: make([]shard.BatchOp, len(keys))}
	for i, k := range keys {
		c.Then[i] = shard.BatchOp{Kind: shard.KindDeleteLeased, Key: k.Key, Lease: k.Lease, Revision: closed}
	}
	return c
}

// sendDeletes adds batches to a window, and sends as many as it has room for.
func (t *term) sendDeletes(w *deleteWindow, more ...deletion) {
	w.waiting = append(w.waiting, more...)
	for len(w.waiting) > 0 && w.inFlight < windowCost {
		d := w.waiting[0]
		w.waiting[0] = deletion{}
		w.waiting = w.waiting[1:]
		w.inFlight += d.cost
		t.cfg.KV.DoWith(d.command(), router.Options{Timeout: d.timeout}, func(res shard.Result, err error) {
			t.submit(func() {
				w.inFlight -= d.cost
				d.done(res.Revision, err)
				t.sendDeletes(w)
			})
		})
		if d.sent != nil {
			d.sent()
		}
	}
}
