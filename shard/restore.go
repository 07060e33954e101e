package shard

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"iter"

	"github.com/kiloraft/kiloraft/internal/codec"
)

// Commands that fill a new cluster with keys which keep their revisions. Each names its restore, and may be
// repeated. Package machine has their rules.
const (
	// KindBeginRestore makes the shard of Key restoring, if it was never written. Revision is the restore's
	// threshold. Resume in the result is the end of the shard.
	KindBeginRestore Kind = 43
	// KindRestore writes the RestoreRows in Value to a restoring shard.
	KindRestore Kind = 44
	// KindEndRestore lets the shard of Key serve. Resume in the result is the end of the shard. With Abort it
	// cancels a restore that has written no rows to the shard, whether the begin has arrived or not.
	KindEndRestore Kind = 45
)

// RestoreID identifies a restore. It is random and never 0.
type RestoreID uint64

// Restore is what a shard knows about the restore that fills it, or has filled it. It is zero in other shards.
type Restore struct {
	ID RestoreID
	// Threshold is above the revisions of all rows. It becomes the GC threshold, so the history of the restored
	// cluster begins at the revision after it. The cluster must be advanced to that revision before the restore ends.
	// It is 0 after the restore was cancelled.
	Threshold Revision
}

// RestoreBytes is the size up to which a router puts rows into one command. A larger row has a command of its own.
const RestoreBytes = 1 << 20

// RestoreRows are encoded rows of the user keyspace, in strictly ascending order of their keys. nil has none.
//
//	row: key(bytes) revision(uvarint) createRevision(uvarint) version(uvarint) lease(uvarint) value(bytes)
type RestoreRows []byte

// Append adds a row and returns the extended rows, like the built-in append. userKey lacks the prefix of its
// keyspace. It and the value are copied. Command.Check finds rows that are out of order or exceed a limit.
func (rows RestoreRows) Append(userKey, value []byte, revision Revision, meta KeyMeta) RestoreRows {
	b := append(codec.AppendUvarints(rows, uint64(1+len(userKey))), UserKeyspace)
	b = codec.AppendUvarints(append(b, userKey...), uint64(revision))
	return codec.AppendBytes(appendKeyMeta(b, meta), value)
}

func (r *reader) restoreRow() Row {
	return Row{Key: r.Bytes(), Revision: r.revision(), KeyMeta: r.keyMeta(), Value: r.Bytes()}
}

// All yields the rows, with full keys. Their slices alias rows. It ends before a row that is malformed.
func (rows RestoreRows) All() iter.Seq[Row] {
	return func(yield func(Row) bool) {
		for r := newReader(rows); r.Len() > 0; {
			if row := r.restoreRow(); r.Err() != nil || !yield(row) {
				return
			}
		}
	}
}

// FirstKey returns the full key of the first row, or nil if there is none.
func (rows RestoreRows) FirstKey() []byte {
	r := newReader(rows)
	return r.Bytes()
}

// Cut returns the first rows that fit one command for a shard which ends at the full key end. It returns at
// least one row, if there is one.
func (rows RestoreRows) Cut(end []byte) RestoreRows {
	n := 0
	for r := newReader(rows); r.Len() > 0; n = len(rows) - r.Len() {
		if row := r.restoreRow(); r.Err() != nil || n > 0 && (len(rows)-r.Len() > RestoreBytes || bytes.Compare(row.Key, end) >= 0) {
			break
		}
	}
	return rows[:n]
}

func (rows RestoreRows) within(s Span) bool {
	var last []byte
	for row := range rows.All() {
		last = row.Key
	}
	return s.Contains(rows.FirstKey()) && s.Contains(last)
}

// check returns an InvalidError unless there are rows, and a write could have stored each of them.
func (rows RestoreRows) check() error {
	if len(rows) == 0 {
		return &InvalidError{Field: "restore", Reason: "has no rows"}
	}
	var before []byte
	for r := newReader(rows); r.Len() > 0; {
		row := r.restoreRow()
		if r.Err() != nil {
			return &InvalidError{Field: "restore", Reason: "has a malformed row: " + r.Err().Error()}
		}
		if err := checkRestoreRow(&row, before); err != nil {
			return err
		}
		before = row.Key
	}
	return nil
}

func checkRestoreRow(row *Row, before []byte) error {
	if err := CheckKey(row.Key); err != nil {
		return err
	}
	if err := CheckValue(row.Value); err != nil {
		return err
	}
	var reason string
	switch {
	case row.Key[0] != UserKeyspace:
		reason = "is outside the user keyspace"
	case bytes.Compare(before, row.Key) >= 0:
		reason = "does not follow the key before it"
	case row.Revision <= InitialRevision || row.CreateRevision == 0 || row.CreateRevision > row.Revision || row.Version == 0:
		reason = fmt.Sprintf("has revision %d, create revision %d and version %d, which no put leaves", row.Revision, row.CreateRevision, row.Version)
	default:
		return nil
	}
	return &InvalidError{Field: "restored key", Reason: fmt.Sprintf("of revision %d %s", row.Revision, reason)}
}

func (c *Command) checkRestore() error {
	switch {
	case c.Restore == 0:
		return &InvalidError{Field: "restore", Reason: "has no ID"}
	case c.Kind == KindRestore:
		return RestoreRows(c.Value).check()
	case !UserSpan().Contains(c.Key) || len(c.Key)-1 > KeyBytesMax:
		return &InvalidError{Field: "key", Reason: "is outside the user keyspace, which this command is for"}
	case c.Kind == KindBeginRestore && (c.Revision <= InitialRevision || c.Revision >= AdvanceRevisionMax):
		return &InvalidError{Field: "revision", Reason: fmt.Sprintf("is %d, the limits are %d and %d", c.Revision, InitialRevision+1, AdvanceRevisionMax-1)}
	}
	return nil
}

func appendRestore(b []byte, c *Command) []byte {
	b = binary.BigEndian.AppendUint64(b, uint64(c.Restore))
	switch c.Kind {
	case KindRestore:
		return append(b, c.Value...)
	case KindBeginRestore:
		b = codec.AppendUvarints(b, uint64(c.Revision))
	}
	return append(b, c.Key...)
}

// restore decodes what appendRestore appended. The rows stay encoded.
func (r *reader) restore(c *Command) {
	c.Restore = RestoreID(r.Uint64())
	switch c.Kind {
	case KindRestore:
		c.Value = r.Rest()
		return
	case KindBeginRestore:
		c.Revision = r.revision()
	}
	c.Key = r.Rest()
}
