package catalog

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
)

// ErrGivenUp is returned for a shard that a recovery has given up (shard.Descriptor.GaveUp). It gets no
// record in the directory.
var ErrGivenUp = errors.New("a recovery has given up the shard: its keys belong to the shard that was recovered")

// ErrAbsorbed is returned for a shard that has ended in a merge (shard.Descriptor.Absorbed). It gets no record in the directory.
var ErrAbsorbed = errors.New("the shard was merged into its neighbour")

// UpdateDirectory updates the directory's record of a shard with a reported one: the descriptor if
// the reported epoch is newer, the leader if the reported term is newer. If neither is newer
// nothing is written. known is the record's value as the caller last saw it, which saves a read,
// or nil. done gets the value that the record has then; pass it as known in the next call. It gets
// ErrGivenUp or ErrAbsorbed, and nothing is written, if the directory proves that the shard has ended.
func (c *Catalog) UpdateDirectory(reported router.DirectoryRecord, known []byte, done func(value []byte, err error)) {
	d := &reported.Descriptor
	r := &request{c: c, what: fmt.Sprintf("updating the directory record of shard %d", d.ID), end: func(err error) { done(nil, err) }}
	r.changeAfter(func(round func(old []byte)) { r.readDirectory(d, round) }, router.DirectoryKey(d.Span.Start), known, func(old []byte) ([]byte, error) {
		next := reported
		if old != nil {
			recorded, err := router.DecodeDirectoryRecord(old)
			if err != nil {
				return nil, err
			}
			if recorded.Descriptor.GaveUp(d) {
				return nil, fmt.Errorf("%s: %w", r.what, ErrGivenUp)
			}
			var changed bool
			if next, changed = newest(recorded, reported); !changed {
				return nil, nil
			}
		}
		return router.AppendDirectoryRecord(nil, &next), nil
	}, func(value []byte) { done(value, nil) })
}

// readDirectory passes the value of d's record on, or nil. Without a record the one of the shard before
// decides whether d may get one. A single read finds either of them.
func (r *request) readDirectory(d *shard.Descriptor, done func(value []byte)) {
	span := router.DirectorySpanBefore(d.Span.Start, true)
	r.do(shard.Command{Kind: shard.KindScan, Start: span.Start, End: span.End, Reverse: true, Limit: 1}, func(res shard.Result) {
		if len(res.Rows) == 0 {
			done(nil)
			return
		}
		row := &res.Rows[0]
		if bytes.Equal(row.Key, router.DirectoryKey(d.Span.Start)) {
			done(row.Value)
			return
		}
		switch before, err := router.DecodeDirectoryRecord(row.Value); {
		case err == nil && before.Descriptor.GaveUp(d):
			r.end(fmt.Errorf("%s: %w", r.what, ErrGivenUp))
		case err == nil && before.Descriptor.Absorbed(d):
			r.end(fmt.Errorf("%s: %w", r.what, ErrAbsorbed))
		default:
			done(nil)
		}
	})
}

// RemoveGivenUp removes the record of a shard that a recovery has given up, unless it has changed. Such
// a record is written if the shard's leader was faster than that of the recovered shard.
func (c *Catalog) RemoveGivenUp(row DirectoryRow, done func(error)) { c.removeRow(row, done) }

// RemoveAbsorbed removes the record of a shard that has ended in a merge, unless it has changed.
func (c *Catalog) RemoveAbsorbed(row DirectoryRow, done func(error)) { c.removeRow(row, done) }

func (c *Catalog) removeRow(row DirectoryRow, done func(error)) {
	r := &request{c: c, what: fmt.Sprintf("removing the directory record of shard %d", row.Descriptor.ID), end: done}
	r.run(func() {
		r.do(shard.Command{Kind: shard.KindCompareAndPut, Key: router.DirectoryKey(row.Descriptor.Span.Start), Expect: row.Value, Delete: true},
			func(shard.Result) { done(nil) })
	})
}

// newest returns the newest of what two records with the same start key say, and whether that
// differs from recorded. For records of one shard it is commutative and idempotent, so reports may
// arrive late, twice and in any order.
func newest(recorded, reported router.DirectoryRecord) (next router.DirectoryRecord, changed bool) {
	if recorded.Descriptor.ID != reported.Descriptor.ID {
		// Shards that follow each other at one start key have growing versions, except after a
		// recovery. Their terms cannot be compared.
		if reported.Descriptor.Epoch.Version > recorded.Descriptor.Epoch.Version || reported.Descriptor.GaveUp(&recorded.Descriptor) {
			return reported, true
		}
		return recorded, false
	}
	next = recorded
	if reported.Descriptor.Epoch.Newer(recorded.Descriptor.Epoch) {
		next.Descriptor, changed = reported.Descriptor, true
	}
	if reported.Leader.Term > recorded.Leader.Term {
		next.Leader, changed = reported.Leader, true
	}
	return next, changed
}

// UpToDate reports whether UpdateDirectory would leave the record value as it is. It returns false
// if the value does not decode.
func UpToDate(value []byte, reported router.DirectoryRecord) bool {
	recorded, err := router.DecodeDirectoryRecord(value)
	if err != nil {
		return false
	}
	_, changed := newest(recorded, reported)
	return !changed
}
