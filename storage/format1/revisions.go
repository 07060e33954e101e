package format1

import (
	"encoding/binary"
	"errors"

	"github.com/cockroachdb/pebble/v2"
)

// In format 1 the meta shard has a counter, the bound: no revision above it was ever allocated. Its leader
// raises it by increments of one size. In format 4 there is a record of the bound and the compacted revision.
const (
	boundKey  = "\x01rev/bound"
	recordKey = "\x01rev/record"

	storedBoundKey  = "\x02" + boundKey + "\x00"
	storedRecordKey = "\x02" + recordKey + "\x00"

	boundIncrement = 1 << 22
)

// readBound returns the bound, or 0 if the store has none.
func readBound(db pebble.Reader) (uint64, error) {
	value, closer, err := db.Get([]byte(storedBoundKey))
	if errors.Is(err, pebble.ErrNotFound) {
		return 0, nil
	}
	if err != nil {
		return 0, err
	}
	defer closer.Close()
	if len(value) != 1+8 || value[0] != recordFormat || binary.BigEndian.Uint64(value[1:]) >= revisionMax/2 {
		return 0, malformed("the bound of revisions is %.32x", value)
	}
	return binary.BigEndian.Uint64(value[1:]), nil
}

// appendRecord appends the record that takes the place of a bound. The compacted revision must be above the
// GC thresholds of all shards. Of these a node knows only that none is above the bound.
func appendRecord(b []byte, bound uint64) []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(b, bound+1), bound+1)
}

// recordSurplus is added to the bytes that the meta shard has written. The put of a record counts more bytes
// than the increment that it replaces. A replica that has applied the increment must count them, too.
func recordSurplus(bound uint64) uint64 {
	return bound / boundIncrement * uint64(len(recordKey)+16-len(boundKey)-8)
}

func (w *rewriter) emitRecord() error {
	w.needRecord = false
	return w.emit([]byte(storedRecordKey), appendRecord([]byte{recordFormat}, w.bound))
}
