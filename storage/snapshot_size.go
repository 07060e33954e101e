package storage

import (
	"bytes"
	"math"

	"github.com/kiloraft/kiloraft/shard"
)

// VersionSizes calls each for the records that a snapshot of a span has, in order: all versions and tombstones. key is
// valid during the call, and bytes is the size before compression. No value is fetched from a blob file.
//
// It stops after versionsMax records, and returns the cursor for the next call, or nil at the end of the span. The
// first call passes nil.
func (v *View) VersionSizes(span shard.Span, cursor []byte, versionsMax int, each func(key []byte, bytes int)) (
	next []byte, err error) {
	if err := v.prepareSpan(span); err != nil {
		return nil, err
	}
	if cursor == nil {
		cursor, _ = spanBounds(span)
	}
	for ok := v.it.SeekGE(cursor); ok; ok = v.it.Next() {
		if versionsMax--; versionsMax < 0 {
			return bytes.Clone(v.it.Key()), nil
		}
		key, _, err := parseDataKey(v.it.Key())
		if err != nil {
			return nil, err
		}
		value := v.it.LazyValue()
		each(key, len(v.it.Key())+value.Len())
	}
	return nil, v.it.Error()
}

// SnapshotRoom returns how many bytes of snapshots the disk takes now; math.MaxUint64 if its size is unknown. It asks
// the file system.
func (e *Engine) SnapshotRoom() uint64 {
	capacity, available := e.DiskSpace()
	if capacity == 0 {
		return math.MaxUint64
	}
	return available - min(available, diskReserveMemtables*e.memtableBytes)
}
