package storage

import (
	"encoding/binary"
	"errors"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kiloraft/kiloraft/shard"
)

// The records of a replica's index of counts belong to cluster version 10. Package keycount defines their names and
// values. They lie apart from the replica's other records, which the compactions of its log write again and again.

const countNameOffset = 2 + 8

func appendCountKey(b []byte, id shard.ID, name []byte) []byte {
	b = binary.BigEndian.AppendUint64(append(b, localPrefix, countRecords), uint64(id))
	return append(append(b, name...), sentinel)
}

func countBounds(id shard.ID) (lower, upper []byte) {
	return appendCountKey(nil, id, nil), appendCountKey(nil, id+1, nil)
}

// PutCountRecord stages a record of a replica's index of counts. A nil value deletes it.
func (b *Batch) PutCountRecord(id shard.ID, name, value []byte) {
	key := appendCountKey(make([]byte, 0, 32), id, name)
	if value == nil {
		b.delete(key)
	} else {
		b.set(key, value)
	}
}

// DropCountRecords deletes the records of a replica's index of counts. Call it before the replica's data changes in a
// way that the index does not see. An error is the engine's failure.
func (e *Engine) DropCountRecords(id shard.ID) error {
	if !e.hasCountRecords(id) {
		return nil // a range tombstone would force a flush
	}
	b := e.NewBatch()
	b.deleteRange(countBounds(id))
	return e.Commit(b)
}

// hasCountRecords also reports true if they cannot be read.
func (e *Engine) hasCountRecords(id shard.ID) bool {
	return e.CountRecords(id, func(_, _ []byte) error { return errors.New("found") }) != nil
}

// CountRecords calls each for the records of a replica's index of counts, in order of name, until it returns an error.
// Its arguments are valid during the call.
func (e *Engine) CountRecords(id shard.ID, each func(name, value []byte) error) error {
	lower, upper := countBounds(id)
	it, err := e.db.NewIter(&pebble.IterOptions{LowerBound: lower, UpperBound: upper})
	if err != nil {
		return err
	}
	for ok := it.First(); ok && err == nil; ok = it.Next() {
		var value []byte
		if value, err = it.ValueAndErr(); err == nil {
			err = each(it.Key()[countNameOffset:len(it.Key())-1], value)
		}
	}
	return errors.Join(err, it.Close())
}
