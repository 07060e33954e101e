package storage

import (
	"encoding/binary"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kiloraft/kiloraft/shard"
)

// Pebble keeps some records apart from their keys: large ones in blob files, and a key's older versions in the value blocks of
// a table. To fetch one costs a read of another block, and its length is known without that. Only a version with a value is longer
// than a header. So a walk that needs no value and no header fetches no long record. The exception is a deposit, which
// has an attribute.

// Bounds of the length of a header with a value.
const (
	versionHeaderBytesMin = 2 + 8 + 3
	versionHeaderBytesMax = 2 + 8 + 4*binary.MaxVarintLen64
)

// versionOutline is what is known of a version without its value. See VersionHeader.
type versionOutline struct {
	tombstone, marker bool
	valueRevision     shard.Revision
	// valueBytes is the length of the value. If the record was not fetched, it is too large by what the header has above
	// versionHeaderBytesMin.
	valueBytes int
	fetched    bool
}

// isDistantValue reports whether a record is apart from its key, and known to have a value without a fetch.
func isDistantValue(record *pebble.LazyValue) bool {
	if record.Fetcher == nil || record.Len() <= versionHeaderBytesMax {
		return false
	}
	attribute, _ := record.TryGetShortAttribute()
	return attribute != attributeDeposit
}

// outline returns the outline of the version at the iterator's position. key and rev are for the error.
func (v *View) outline(key []byte, rev shard.Revision) (versionOutline, error) {
	if record := v.it.LazyValue(); isDistantValue(&record) {
		return versionOutline{valueBytes: record.Len() - versionHeaderBytesMin}, nil
	}
	h, value, err := v.read(true)
	if err != nil {
		return versionOutline{}, fmt.Errorf("a key at revision %d: %w", rev, err)
	}
	return versionOutline{tombstone: h.Tombstone, marker: h.Marker, valueRevision: h.ValueRevision, valueBytes: len(value), fetched: true}, nil
}

// readRow is read for a row of key, whose record at the iterator's position has revision rev. With keyOnly it fetches
// no record that has attributeCreates or a header copy: it then returns no value, and perhaps no operation.
func (v *View) readRow(key []byte, rev shard.Revision, keyOnly bool) (h VersionHeader, value []byte, err error) {
	if keyOnly {
		record := v.it.LazyValue()
		if attribute, _ := record.TryGetShortAttribute(); attribute == attributeCreates {
			return VersionHeader{KeyMeta: createdAt(rev)}, nil, nil
		}
		if record.Fetcher != nil && v.mayHaveHeaderCopy() {
			if h, found, err := v.headers.read(v.it, rev); found || err != nil {
				return h, nil, err
			}
		}
	}
	return v.read(versioned(key))
}
