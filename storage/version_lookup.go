package storage

import (
	"fmt"

	"github.com/kiloraft/kiloraft/shard"
)

// Version describes a version of a key, without its value.
type Version struct {
	Revision shard.Revision
	Header   VersionHeader
	Bytes    int // of the value
}

// VersionAt returns the newest version of a key in the user keyspace at or below a
// revision, be it a tombstone or a marker. found is false if there is none. value is valid
// until the next call.
func (v *View) VersionAt(key []byte, at shard.Revision) (h VersionHeader, value []byte, rev shard.Revision, found bool, err error) {
	if err := v.prepareKey(key); err != nil {
		return h, nil, 0, false, err
	}
	v.key = appendVersionKey(v.key[:0], key, at)
	if !v.seekKey() {
		return h, nil, 0, false, v.it.Error()
	}
	if record := v.it.LazyValue(); v.admit != nil && !v.admit(record.Len()) {
		return h, nil, 0, false, ErrValueRefused
	}
	h, value, rev, err = v.version(key, false)
	return h, value, rev, err == nil, err
}

// KeyMeta returns what the newest value of a key in the user keyspace records about it. It is zero if the
// key has no value.
func (v *View) KeyMeta(key []byte) (shard.KeyMeta, error) {
	row, _, err := v.RowWithoutValue(key)
	return row.KeyMeta, err
}

// RowWithoutValue is Row at the newest revision, but the row has no value, which it rarely fetches (readRow).
func (v *View) RowWithoutValue(key []byte) (row shard.Row, found bool, err error) {
	return v.RowWithoutValueAt(key, shard.MaxRevision)
}

// RowWithoutValueAt is RowWithoutValue at a revision.
func (v *View) RowWithoutValueAt(key []byte, at shard.Revision) (row shard.Row, found bool, err error) {
	row, _, found, err = v.row(key, at, true)
	row.Value = nil
	return row, found, err
}

// Versions returns the versions of a key in the user keyspace, newest first and at most max
// of them. It is for inspection: which versions are left below the GC threshold differs
// from replica to replica.
func (v *View) Versions(key []byte, max int) ([]Version, error) {
	var found []Version
	err := v.EachVersion(key, shard.MaxRevision, false, func(rev shard.Revision, h VersionHeader, value []byte) bool {
		if len(found) == max {
			return false
		}
		found = append(found, Version{Revision: rev, Header: h, Bytes: len(value)})
		return true
	})
	return found, err
}

// FindOp returns the newest revision above a given one at which op wrote a version of a key
// in the user keyspace. It reads all versions of the key above that revision.
func (v *View) FindOp(key []byte, op shard.OpID, above shard.Revision) (rev shard.Revision, found bool, err error) {
	err = v.EachVersion(key, shard.MaxRevision, false, func(at shard.Revision, h VersionHeader, _ []byte) bool {
		if at <= above {
			return false
		}
		if h.Op == op {
			rev, found = at, true
		}
		return !found
	})
	return rev, found, err
}

// FindOpInSpan returns the newest revision above a given one at which op wrote keys of a
// span in the user keyspace, and the number of these keys; 0 if there are none. It reads
// every key of the span that has a value, and every version above that revision.
func (v *View) FindOpInSpan(span shard.Span, op shard.OpID, above shard.Revision) (rev shard.Revision, keys int, err error) {
	w, err := v.newWalk(span, above, false)
	if err != nil {
		return 0, 0, err
	}
	for ok := w.first(); ok; ok = w.next(ok) {
		key, at, err := parseDataKey(v.it.Key())
		if err != nil {
			return 0, 0, err
		}
		if at <= above {
			if _, err := w.passVersion(key, at); err != nil {
				return 0, 0, err
			}
			ok = v.it.NextPrefix()
			continue
		}
		w.pass(key)
		h, _, _, err := v.version(key, false)
		if err != nil {
			return 0, 0, err
		}
		if h.Op == op {
			if at > rev {
				rev, keys = at, 0
			}
			if at == rev {
				keys++
			}
		}
		ok = v.it.Next()
	}
	return rev, keys, v.it.Error()
}

// RangeCost counts the versions that an operation over a span in the user keyspace has to
// read: all versions above a revision, and the newest one at or below it of each key, unless that is a
// tombstone. With MaxRevision that is the number of keys that have a value. It stops counting at max.
func (v *View) RangeCost(span shard.Span, above shard.Revision, max int) (steps int, err error) {
	w, err := v.newWalk(span, above, false)
	if err != nil {
		return 0, err
	}
	for ok := w.first(); ok && steps < max; ok = w.next(ok) {
		key, rev, err := parseDataKey(v.it.Key())
		if err != nil {
			return 0, err
		}
		if rev > above {
			w.pass(key)
			steps++
			ok = v.it.Next()
			continue
		}
		tombstone, err := w.passVersion(key, rev)
		if err != nil {
			return 0, err
		}
		if !tombstone {
			steps++
		}
		ok = v.it.NextPrefix()
	}
	return steps, v.it.Error()
}

// EachVersion calls each for every version of a key at or below a revision, newest first, until it returns false.
// value is valid during the call. With keyOnly a large value is usually left on disk, as in readRow.
func (v *View) EachVersion(
	key []byte, at shard.Revision, keyOnly bool, each func(rev shard.Revision, h VersionHeader, value []byte) bool,
) error {
	if err := v.prepareKey(key); err != nil {
		return err
	}
	v.key = appendVersionKey(v.key[:0], key, at)
	for ok := v.seekKey(); ok; ok = v.it.Next() {
		h, value, rev, err := v.version(key, keyOnly)
		if err != nil {
			return err
		}
		if !each(rev, h, value) {
			return nil
		}
	}
	return v.it.Error()
}

// version decodes the version at the iterator's position. value aliases it. keyOnly is as in readRow.
func (v *View) version(key []byte, keyOnly bool) (h VersionHeader, value []byte, rev shard.Revision, err error) {
	_, rev, err = parseDataKey(v.it.Key())
	if err != nil {
		return h, nil, 0, err
	}
	if h, value, err = v.readRow(key, rev, keyOnly); err != nil {
		return h, nil, 0, fmt.Errorf("a key at revision %d: %w", rev, err)
	}
	return h, value, rev, nil
}
