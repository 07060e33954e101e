package client

import (
	"bytes"
	"context"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/ordered"
)

// AppendOp puts a value under a stamped key, as Client.Append does. Its OpResult has the Key.
//
// The key is not known before the commit. So a list is refused if it scans or deletes a range with stamps of the prefix
// after its first append.
func AppendOp(prefix, suffix, value []byte) BatchOp {
	return BatchOp{Kind: shard.KindAppend, Key: prefix, Suffix: suffix, Value: value}
}

// StampedKey returns the key of an append that was committed at a revision. position is the number of appends before
// it in its transaction or list, to any prefix. For the prefix "outbox/", revision 700, position 1 and the suffix "/paid":
//
//	outbox/0000000000000000700-00001/paid
func StampedKey(prefix []byte, revision Revision, position int, suffix []byte) []byte {
	return shard.StampedKey(prefix, revision, position, suffix)
}

// Append puts a value under a new key, and returns the key and the revision of the write. The key consists of prefix, a
// stamp of 25 bytes with that revision, and suffix, which may be empty; see StampedKey. It takes the options of Put, and
// needs the permission to write the prefix, and cluster version 16.
//
// The keys of a prefix sort in the order of their commits. So a reader that scans after the last key that it has seen
// misses none, provided that only appends put keys there. End the prefix with a separator, such as "/".
//
// Appends do not conflict with each other, and each takes effect once. To be sure of that, a repeated request looks
// through the puts and deletes of the prefix since the client's previous response, or with WithOperation since
// NewOperation. If these are more than about 50,000, the error is an OutcomeLostError.
func (c *Client) Append(ctx context.Context, prefix, suffix, value []byte, opts ...CallOption) (
	key []byte, revision Revision, err error) {
	c, report := c.observe(ctx, "Append")
	defer report.end(&err)
	res, err := c.batchWithTTL(ctx, &BatchRequest{Then: []BatchOp{AppendOp(prefix, suffix, value)}}, opts)
	if err != nil {
		return nil, 0, &OpError{Op: "append", Key: prefix, Err: err}
	}
	return res.Results[0].Key, res.Revision, nil
}

// stampFloor returns a revision that the stamps of a write will be above. Every repetition of an operation has the same.
func (c *Client) stampFloor(o callOptions) Revision {
	if o.operation != nil {
		return o.operation.StartRevision
	}
	return c.router.NewestRevision()
}

// setStampedKeys completes the results of the appends of a list that was carried out at a revision.
func setStampedKeys(results []OpResult, executed []BatchOp, revision Revision) {
	position := 0
	for i := range executed {
		if o := &executed[i]; o.Kind == shard.KindAppend {
			results[i].Key = StampedKey(o.Key, revision, position, o.Suffix)
			position++
		}
	}
}

// Append puts a value under a stamped key when the transaction commits; see Client.Append. It keeps none of the slices.
// It takes WithTTL or WithLease, as Put does. It reads nothing, so it causes no conflict.
//
// The key is StampedKey(prefix, revision, position, suffix), with the revision that Commit or Transact returns. position
// is 0 in the transaction's first call of Append, 1 in the second, and so on.
//
// The transaction cannot see that key. So it fails with an InvalidError if a later scan, DeleteRange or ClearRange
// reaches the stamps above its snapshot. It may still read and delete the older keys of the prefix.
func (tx *Tx) Append(prefix, suffix, value []byte, opts ...CallOption) error {
	if err := tx.check("append", prefix); err != nil {
		return err
	}
	w, err := withExpiry(AppendOp(prefix, suffix, value), opts)
	if err == nil {
		err = tx.bufferAppend(w)
	}
	if err != nil {
		return tx.fail(&OpError{Op: "append", Key: prefix, Err: err})
	}
	return nil
}

func (tx *Tx) bufferAppend(w BatchOp) error {
	if err := shard.CheckStampedKey(tx.c.keys.prefixBytes()+len(w.Key), len(w.Suffix)); err != nil {
		return err
	}
	if err := tx.checkWrite(&w); err != nil {
		return err
	}
	w.Key, w.Suffix, w.Value = bytes.Clone(w.Key), bytes.Clone(w.Suffix), bytes.Clone(w.Value)
	tx.appends = append(tx.appends, w)
	tx.valueBytes += len(w.Key) + len(w.Suffix) + len(w.Value)
	return tx.checkSize()
}

var errOwnStamps = &InvalidError{Field: "range", Reason: "reaches the key of an append of this transaction, " +
	"which is not known before the commit; call Append afterwards"}

// pendingStamps returns a copy of the spans in which the appends so far will get their keys.
func (tx *Tx) pendingStamps() (ordered.Spans, error) {
	for ; tx.stampedAppends < len(tx.appends); tx.stampedAppends++ {
		snapshot, err := tx.fixSnapshot()
		if err != nil {
			return ordered.Spans{}, err
		}
		tx.stamps.Add(shard.StampsAbove(shard.UserKey(tx.appends[tx.stampedAppends].Key), snapshot))
	}
	return tx.stamps.Clone(), nil
}

// checkStamps fails the transaction if an operation has reached some of its pendingStamps.
func (tx *Tx) checkStamps(op string, reached shard.Span, stamps *ordered.Spans) error {
	if stamps.IsEmpty() || isEmpty(reached) || !stamps.Overlaps(shard.KeyRange(reached)) {
		return nil
	}
	return tx.fail(&OpError{Op: op, Key: reached.Start[1:], Err: errOwnStamps})
}
