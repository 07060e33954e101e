package client

import (
	"bytes"
	"fmt"

	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/shard"
)

// Put writes a value when the transaction commits. It keeps neither slice. It takes WithTTL, whose time begins with the
// commit, or WithLease; the commit checks that the lease is alive.
func (tx *Tx) Put(key, value []byte, opts ...CallOption) error {
	if err := tx.check("put", key); err != nil {
		return err
	}
	w, err := withExpiry(PutOp(key, value), opts)
	if err != nil {
		return tx.fail(&OpError{Op: "put", Key: key, Err: err})
	}
	return tx.write("put", w)
}

// withExpiry returns a put, an add or an append with the lease or the TTL of its options.
func withExpiry(w BatchOp, opts []CallOption) (BatchOp, error) {
	o, err := collectOptions(takesLease|takesTTL, opts)
	w.Lease = o.lease
	if o.ttl != nil {
		w.ttl = *o.ttl
	}
	return w, err
}

// Delete removes a key when the transaction commits, whether it has a value or not. It does not keep the slice.
func (tx *Tx) Delete(key []byte) error { return tx.write("delete", DeleteOp(key)) }

// Add adds delta to a counter when the transaction commits; see Client.Add. It does not keep the slice. It takes
// WithTTL or WithLease, which apply if the add creates the key.
//
// It reads nothing, so other writes of the counter are no conflict. A later read of the key sees delta added to the
// value at the snapshot. It conflicts like any read, unless it is a snapshot read. If the key is not a counter, or the
// sum is not an int64, that read or the commit fails with a CounterError.
func (tx *Tx) Add(key []byte, delta int64, opts ...CallOption) error {
	if err := tx.check("add", key); err != nil {
		return err
	}
	w, err := withExpiry(AddOp(key, delta), opts)
	if err == nil {
		w, err = tx.withEarlierWrite(w)
	}
	if err != nil {
		return tx.fail(&OpError{Op: "add", Key: key, Err: err})
	}
	return tx.write("add", w)
}

// withEarlierWrite returns the one write that does what the transaction has done to a key so far, and then an add.
func (tx *Tx) withEarlierWrite(add BatchOp) (w BatchOp, err error) {
	w, written := tx.writes.get(add.Key)
	switch {
	case w.Kind == shard.KindAdd: // only the first add can create the key
		w.Delta, err = shard.AddToCounter(add.Key, shard.FormatCounter(w.Delta), true, add.Delta)
		return w, err
	case w.Kind == shard.KindPut: // it keeps its lease
		sum, err := shard.AddToCounter(add.Key, w.Value, true, add.Delta)
		w.Value = shard.FormatCounter(sum)
		return w, err
	case written || tx.isDeleted(add.Key):
		add.Kind, add.Value, add.Delta = shard.KindPut, shard.FormatCounter(add.Delta), 0
	}
	return add, nil
}

// afterWrite returns what a write makes of a key, with the write's slice as its key. nil stands for no value.
func afterWrite(before *KeyValue, w *BatchOp) (*KeyValue, error) {
	switch {
	case w.Kind == shard.KindDelete:
		return nil, nil
	case w.Kind == shard.KindPut:
		return &KeyValue{Key: w.Key, Value: bytes.Clone(w.Value)}, nil
	case before == nil:
		return &KeyValue{Key: w.Key, Value: shard.FormatCounter(w.Delta)}, nil
	}
	sum, err := shard.AddToCounter(w.Key, before.Value, true, w.Delta)
	return &KeyValue{Key: w.Key, Value: shard.FormatCounter(sum)}, err
}

func (tx *Tx) write(op string, w BatchOp) error {
	if err := tx.check(op, w.Key); err != nil {
		return err
	}
	if err := tx.buffer(w); err != nil {
		return tx.fail(&OpError{Op: op, Key: w.Key, Err: err})
	}
	return nil
}

// buffer copies the write of a key.
func (tx *Tx) buffer(w BatchOp) error {
	if err := tx.checkWrite(&w); err != nil {
		return err
	}
	fullKey, err := tx.c.keys.fullKey(w.Key)
	if err != nil {
		return err
	}
	w.Key, w.Value = tx.c.keys.userKey(fullKey), bytes.Clone(w.Value)
	replaced, _ := tx.writes.get(w.Key)
	tx.valueBytes += len(w.Value) - len(replaced.Value)
	tx.writes.set(w)
	return tx.checkSize()
}

// checkWrite checks all of a write but its key.
func (tx *Tx) checkWrite(w *BatchOp) error {
	if tx.readOnly {
		return errReadOnly
	}
	if err := shard.CheckValue(w.Value); err != nil || w.ttl == 0 {
		return err
	}
	return (&callOptions{ttl: new(w.ttl), operation: tx.operation}).checkTTL()
}

// checkSize refuses what the commit could not write, so that a function that never ends needs no more memory than a
// batch may have.
func (tx *Tx) checkSize() error {
	tooMany := func(limit int, unit string) error {
		return &InvalidError{Field: "transaction", Reason: fmt.Sprintf("writes more than %s %s", words.Count(limit), unit)}
	}
	switch {
	case tx.writes.len()+len(tx.appends) > shard.BatchListMax:
		return tooMany(shard.BatchListMax, "keys")
	case tx.valueBytes > shard.RequestBytesMax:
		return tooMany(shard.RequestBytesMax, "bytes")
	}
	return nil
}

func (tx *Tx) hasWritten() bool { return tx.writes.len()+len(tx.appends) > 0 || !tx.deleted.IsEmpty() }

// isReplaced reports whether the transaction has made the stored value of a key irrelevant.
func (tx *Tx) isReplaced(key []byte) bool {
	own, written := tx.writes.get(key)
	return (written && own.Kind != shard.KindAdd) || tx.isDeleted(key)
}
