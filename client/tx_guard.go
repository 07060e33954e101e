package client

import (
	"bytes"
	"cmp"
)

// Guard makes the commit depend on a condition on one key, such as that of Lock.Guard. If the condition does not hold
// at the commit, nothing is written, and the error is ErrGuardFailed. Transact does not call its function again then.
// The condition sees the latest state without the transaction's writes. Guard makes no request, and keeps no slices.
//
// A transaction with a guard makes a request at its commit even if it has written nothing, and one more after a
// conflict.
func (tx *Tx) Guard(guard Compare) error {
	if err := tx.check("guard", guard.Key); err != nil {
		return err
	}
	guard.keys = cmp.Or(guard.keys, tx.c.keys)
	_, err := guard.keys.fullKey(guard.Key)
	if guard.isRange {
		err = &InvalidError{Field: "guard", Reason: "is a condition on a range; scan the range in the transaction"}
	}
	if err != nil {
		return tx.fail(&OpError{Op: "guard", Key: guard.Key, Err: err})
	}
	guard.Key, guard.If.value = bytes.Clone(guard.Key), bytes.Clone(guard.If.value)
	if p := guard.If.predicate; p != nil {
		guard.If.predicate = new(*p)
		guard.If.predicate.Value = bytes.Clone(p.Value)
	}
	tx.guards = append(tx.guards, guard)
	return nil
}

// checkGuards asks the cluster whether the guards hold now. The result of a commit cannot tell: it names only one of
// the compares that have failed.
func (tx *Tx) checkGuards(op string) error {
	if len(tx.guards) == 0 {
		return nil
	}
	first, c := tx.guards[0], *tx.c
	c.keys = first.keys
	b := BatchRequest{Compares: tx.guards, Else: []BatchOp{GetOp(first.Key)}} // a batch needs an operation
	res, err := c.smallBatch(tx.ctx, &b, callOptions{})
	switch {
	case err != nil:
		return &OpError{Op: op, Key: first.Key, Err: err}
	case res.Held:
		return nil
	case len(tx.guards) == 1:
		res.FailedKey = first.Key
	}
	return &OpError{Op: op, Key: res.FailedKey, Err: ErrGuardFailed}
}
