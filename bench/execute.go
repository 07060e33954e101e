package bench

import (
	"context"
	"errors"
	"math/rand/v2"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/shard"
)

// dataset is what the operations are drawn from. The load and all steps of a search share one.
type dataset struct {
	ops      picker
	chooser  chooser
	halves   [2]chooser // for Transfer
	inserts  *inserts
	values   values
	scanRows lengths
}

func newDataset(c *Config) *dataset {
	d := &dataset{ops: newPicker(c.mix()), inserts: newInserts(c.Keys), values: newValues(c.ValueBytes, c.Seed)}
	if c.Workload == YCSB {
		d.chooser, d.scanRows = newCoreChooser(c, d.inserts), newLengths(1, c.Core.ScanRows)
		d.values.size = newLengths(c.Core.Fields, c.Core.FieldBytes)
	} else {
		d.chooser, d.scanRows = newChooser(c.Distribution, c.Keys), lengths{terms: 1, min: ScanRows}
	}
	d.halves = newHalves(c, d.chooser)
	return d
}

// executor carries out the operations of one client.
type executor struct {
	*run
	rand *rand.Rand
	keys []keyBuilder     // one for each key of an operation
	puts []client.BatchOp // of Transfer; every operation uses it again

	revision shard.Revision // of the last put

	// For Txn: attempt, which is allocated once, and what it found last.
	attemptTxn func(*client.Tx) error
	txn        outcome
}

func newExecutor(r *run, number int) *executor {
	o := &executor{run: r, rand: rand.New(rand.NewPCG(r.config.Seed, uint64(number)+2))}
	for range r.config.Workload.keysPerOp() {
		o.keys = append(o.keys, *newKeyBuilder(r.config))
	}
	switch r.config.Workload {
	case Transfer:
		o.puts = make([]client.BatchOp, len(o.keys))
	case Txn:
		o.attemptTxn = o.attempt
	}
	return o
}

func (o *executor) execute(ctx context.Context) outcome {
	if o.expiry != nil {
		return o.putWithTTL(ctx)
	}
	out := outcome{kind: o.ops.pick(o.rand)}
	switch out.kind {
	case OpTransfer:
		return o.transfer(ctx)
	case OpTxn:
		return o.transact(ctx)
	case OpInsert:
		out.key = o.inserts.begin()
		out.err = o.put(ctx, o.keys[0].key(out.key))
		o.inserts.end(out.key)
		return out
	}
	out.key = o.chooser.next(o.rand)
	key := o.keys[0].key(out.key)
	switch out.kind {
	case OpPut:
		out.err = o.put(ctx, key)
	case OpGet:
		out.missing, out.err = o.get(ctx, key)
	case OpScan:
		out.rows, out.err = o.scan(ctx, key)
	case OpReadModifyWrite:
		if out.missing, out.err = o.get(ctx, key); out.err == nil {
			out.err = o.put(ctx, key)
		}
	}
	return out
}

func (o *executor) put(ctx context.Context, key []byte) (err error) {
	o.revision, err = o.client.Put(ctx, key, o.values.pick(o.rand))
	return err
}

func (o *executor) get(ctx context.Context, key []byte) (missing uint64, err error) {
	if _, err = o.client.Get(ctx, key); o.mayMiss(err) {
		return 1, nil
	}
	return 0, err
}

// mayMiss reports whether err says that a key has no value, and that is no error: not all keys were loaded.
func (o *executor) mayMiss(err error) bool {
	return !o.config.Load && errors.Is(err, client.ErrNotFound)
}

func (o *executor) scan(ctx context.Context, start []byte) (rows uint64, err error) {
	_, end := o.config.Range()
	limit := o.scanRows.next(o.rand)
	options := client.ScanOptions{Start: start, End: end, Limit: limit, PageRows: min(limit, shard.PageRowsMax)}
	for _, err := range o.client.Scan(ctx, options) {
		if err != nil {
			return 0, err
		}
		rows++
	}
	return rows, nil
}
