package sim

import (
	"slices"
	"time"

	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/sharedlease"
)

// A wide lease has keys in more than shard.TransactionShardsMax shards. A run with Config.WideLeases begins with
// wideShards shards, which leaves room for merges and for keys that other clients overwrite.
const (
	wideShards    = 96
	wideKeys      = 128 // so each shard has one
	wideBatchKeys = 24  // so few shards are allowed at any cluster version
)

// wideLeases is the state of their workload.
type wideLeases struct {
	extraShards  int  // beyond those of other runs; 0: the run has no wide leases
	tooFewShards bool // had keys at the last grant
	grants       int64
	shardsAt     map[shard.Revision][]shard.ID // in which the end of a lease has deleted keys
	ends         int                           // revisions with more than shard.TransactionShardsMax of those
}

// enableWideLeases is called before the clients start.
func (w *Workload) enableWideLeases() {
	w.wide = wideLeases{extraShards: wideShards - 3, shardsAt: map[shard.Revision][]shard.ID{}}
	w.cluster.namedLeaseKeysMax *= w.cluster.loop.rand.IntN(2) // most runs name the keys, the others sweep
}

func (x *wideLeases) noteDelete(id shard.ID, rev shard.Revision) {
	if x.shardsAt != nil && !slices.Contains(x.shardsAt[rev], id) {
		x.shardsAt[rev] = append(x.shardsAt[rev], id)
		if len(x.shardsAt[rev]) == shard.TransactionShardsMax+1 {
			x.ends++
		}
	}
}

// lacksWideEnd reports whether the run has yet to end a wide lease, and merges have left enough shards for that.
func (w *Workload) lacksWideEnd() bool {
	return w.wide.extraShards > 0 && w.wide.ends == 0 && !w.wide.tooFewShards
}

// runsWideLease reports whether the client's next lease is a wide one. Two clients would take each other's keys.
func (wc *workloadClient) runsWideLease() bool {
	w := wc.workload
	return w.wide.extraShards > 0 && wc == w.clients[0]
}

// runWideLease grants a lease, attaches all keys to it and revokes it. Every third is shared, as for puts with a TTL,
// and expires instead.
func (wc *workloadClient) runWideLease(slot int) {
	const ttl = 4 * time.Second
	w, o := wc.workload, router.Options{Timeout: ttl}
	w.wide.grants++
	shards := map[shard.ID]bool{}
	for _, key := range w.keys {
		shards[w.cluster.shardOf(key)] = true
	}
	w.wide.tooFewShards = len(shards) <= shard.TransactionShardsMax+8
	if w.wide.grants%3 == 0 {
		o.Operation.ID = sharedlease.Operation(ttl, w.wide.grants)
	}
	wc.doLeaseWith(shard.KindGrant, shard.LeaseRequest{TTL: ttl}, o, func(lease shard.Lease, err error) {
		if err != nil {
			wc.scheduleLeaseOp()
			return
		}
		batches := slices.Collect(slices.Chunk(w.keys, wideBatchKeys))
		waiting := len(batches)
		for _, keys := range batches {
			c := shard.Command{Kind: shard.KindBatch}
			c.Compares = []shard.Compare{{Kind: shard.CompareAbsent, Key: w.unusedKeyAfter(keys[0])}} // names the batch
			for _, key := range keys {
				put := shard.BatchOp{Kind: shard.KindPut, Key: key, Value: []byte(w.value(wc.id)), Lease: lease.ID}
				c.Then = append(c.Then, put)
			}
			wc.runMultiOp(c, ttl, 0, func() {
				waiting--
				switch {
				case waiting > 0: // the last batch goes on
				case sharedlease.IsID(lease.ID):
					wc.env.after(ttl, "await expiry", wc.scheduleLeaseOp)
				default:
					wc.revoke(slot, lease.ID)
				}
			})
		}
	})
}
