package bench

import (
	"context"
	"slices"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/shard"
)

// BatchClient is the part of *client.Client that only Transfer uses. Clients of other stores may lack it.
type BatchClient interface {
	Batch(ctx context.Context, b client.BatchRequest, opts ...client.CallOption) (client.BatchResult, error)
}

// TxnClient is the part of *client.Client that only Txn uses. Clients of other stores may lack it.
type TxnClient interface {
	Transact(ctx context.Context, f func(*client.Tx) error) (shard.Revision, error)
}

var (
	_ BatchClient = (*client.Client)(nil)
	_ TxnClient   = (*client.Client)(nil)
)

// supports reports whether a client has the operations of a workload.
func supports(store Client, c *Config) bool {
	ok := true
	switch c.Workload {
	case Transfer:
		_, ok = store.(BatchClient)
	case Txn:
		_, ok = store.(TxnClient)
	case Watch:
		ok = watchClient(store, c) != nil
	}
	return ok
}

// transfer writes a key of each half.
func (o *executor) transfer(ctx context.Context) outcome {
	var chosen [2]uint64
	for i := range o.puts {
		chosen[i] = o.halves[i].next(o.rand)
		o.puts[i] = client.PutOp(o.keys[i].key(chosen[i]), o.values.pick(o.rand))
	}
	_, err := o.batches.Batch(ctx, client.BatchRequest{Then: o.puts})
	return outcome{kind: OpTransfer, key: chosen[o.rand.IntN(2)], err: err}
}

// transact carries out a transaction on different keys. All its attempts use the same ones.
func (o *executor) transact(ctx context.Context) outcome {
	var chosen [txnReads]uint64
	for i := 0; i < txnReads; {
		if n := o.chooser.next(o.rand); !slices.Contains(chosen[:i], n) {
			chosen[i] = n
			o.keys[i].key(n)
			i++
		}
	}
	_, err := o.txns.Transact(ctx, o.attemptTxn)
	o.txn.kind, o.txn.key, o.txn.err = OpTxn, chosen[o.rand.IntN(txnReads)], err
	return o.txn
}

// attempt is the function of a transaction.
func (o *executor) attempt(tx *client.Tx) error {
	o.txn = outcome{attempts: uint64(tx.Attempt())}
	for i := range o.keys {
		if _, err := tx.Get(o.keys[i].last()); o.mayMiss(err) {
			o.txn.missing++
		} else if err != nil {
			return err
		}
	}
	for i := range txnWrites {
		if err := tx.Put(o.keys[i].last(), o.values.pick(o.rand)); err != nil {
			return err
		}
	}
	return nil
}
