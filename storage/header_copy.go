package storage

import (
	"bytes"
	"encoding/binary"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/shard"
)

// A version's header lies in one record with its value, and Pebble fetches a record only as a whole. So from cluster
// version 14 on a long record has a header copy: a short record with the same header, outside of the data. Reads of
// keys take the KeyMeta from there. A version that creates its key needs none, because it has attributeCreates.
//
// Header copies belong to the store, like the lease index. Snapshots, backups, digests and sizes know nothing of them.
// Any copy may be missing, and then the record is fetched. So old data stays as it is, and replicas need not agree.
//
// Invariant: a header copy has the header of the version with its key and revision. Whatever deletes versions deletes
// their copies in the same commit or ingest, because a store may later get another history with the same revisions.

const (
	headerCopies byte = 'h'
	// copiedRecordBytesMin is the length from which a record has a header copy. For a shorter one the copy would slow
	// down the write by more than a few percent. To lower it is harmless, but a higher one would leave copies behind.
	copiedRecordBytesMin = 8 << 10
)

// appendHeaderCopyKey appends the counterpart of a data key, or of a bound of data. Both have the same order.
func appendHeaderCopyKey(b, dataKey []byte) []byte {
	return append(append(slices.Grow(b, 1+len(dataKey)), localPrefix, headerCopies), dataKey[1:]...)
}

func headerCopyBounds(lower, upper []byte) (copiesLower, copiesUpper []byte) {
	return appendHeaderCopyKey(nil, lower), appendHeaderCopyKey(nil, upper)
}

func (e *Engine) hasHeaderCopies() bool { return e.gate.IsActive(clusterversion.V14) }

// headerCopy returns the header copy of a version, or nil if the version gets none.
func (e *Engine) headerCopy(key []byte, rev shard.Revision, h VersionHeader, valueBytes int) (copyKey, header []byte) {
	headerBytes := versionHeaderLen(h)
	if headerBytes+valueBytes < copiedRecordBytesMin || h.KeyMeta == createdAt(rev) || h.Deposit ||
		!e.hasHeaderCopies() {
		return nil, nil
	}
	header = make([]byte, headerBytes)
	putVersionHeader(header, h)
	return appendHeaderCopyKey(nil, appendVersionKey(nil, key, rev)), header
}

// headerCopyOf is headerCopy for a record of a snapshot, which was checked.
func (e *Engine) headerCopyOf(r dataRecord) (copyKey, header []byte) {
	if r.revision == 0 || len(r.value) < copiedRecordBytesMin {
		return nil, nil
	}
	h, value, err := decodeVersion(r.value)
	if err != nil {
		return nil, nil
	}
	return e.headerCopy(r.key, r.revision, h, len(value))
}

// putHeaderCopy stages the result of headerCopy.
func (b *Batch) putHeaderCopy(copyKey, header []byte) {
	if copyKey != nil {
		b.set(copyKey, header)
	}
}

// deleteData stages the deletion of the data between two bounds, and of its header copies.
func (b *Batch) deleteData(lower, upper []byte) {
	b.deleteRange(lower, upper)
	if b.engine.hasHeaderCopies() {
		b.deleteRange(headerCopyBounds(lower, upper))
	}
}

// mayHaveHeaderCopy reports whether the version at the iterator's position is one that gets a header copy.
func (v *View) mayHaveHeaderCopy() bool {
	record := v.it.LazyValue()
	attribute, _ := record.TryGetShortAttribute()
	return record.Len() >= copiedRecordBytesMin && attribute != attributeCreates
}

// headerReader finds the header copies of a view. It opens its iterator at the first need.
type headerReader struct {
	it         *pebble.Iterator
	key, limit []byte
}

// read returns the header copy of the version at the position of data.
func (r *headerReader) read(data *pebble.Iterator, rev shard.Revision) (h VersionHeader, found bool, err error) {
	if r.it == nil {
		r.it, err = data.Clone(pebble.CloneOptions{IterOptions: &pebble.IterOptions{
			LowerBound: []byte{localPrefix, headerCopies, sentinel},
			UpperBound: []byte{localPrefix, headerCopies + 1, sentinel},
		}})
		if err != nil {
			return h, false, err
		}
	}
	r.key = appendHeaderCopyKey(r.key[:0], data.Key())
	// Without a limit the search for a missing copy would pass all deleted ones that follow.
	r.limit = append(r.limit[:0], r.key...)
	binary.BigEndian.PutUint64(r.limit[len(r.limit)-versionSuffixLen:], uint64(rev-1))
	found = r.stepToKey()
	if !found && r.it.Error() == nil {
		found = r.it.SeekGEWithLimit(r.key, r.limit) == pebble.IterValid && bytes.Equal(r.it.Key(), r.key)
	}
	if !found {
		return h, false, r.it.Error()
	}
	header, err := r.it.ValueAndErr()
	if err == nil {
		h, _, err = decodeVersion(header)
	}
	return h, err == nil, err
}

// stepToKey reports whether a few steps have reached the key. In a scan they mostly do, and cost less than a seek.
func (r *headerReader) stepToKey() bool {
	for steps := 0; r.it.Valid(); steps++ {
		if order := comparer.Compare(r.it.Key(), r.key); order >= 0 || steps == versionsSkipped {
			return order == 0
		}
		r.it.NextWithLimit(r.limit)
	}
	return false
}

func (r *headerReader) close() error {
	if r.it == nil {
		return nil
	}
	it := r.it
	r.it = nil
	return it.Close()
}
