package storage

import (
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kiloraft/kiloraft/internal/codec"
	"github.com/kiloraft/kiloraft/shard"
)

// recordFormat is the first byte of every record of this version.
const recordFormat byte = 1

// reader reads the fields of a record.
type reader struct{ codec.Reader }

func newReader(b []byte) reader { return reader{codec.NewReader(b)} }

func (r *reader) revision() shard.Revision {
	v := r.Uvarint()
	if v > uint64(shard.MaxRevision) {
		r.Fail("revision %d", v)
		return 0
	}
	return shard.Revision(v)
}

// readRecord reads a small record. found is false if there is none.
func readRecord[T any](from pebble.Reader, key []byte, decode func([]byte) (T, error)) (record T, found bool, err error) {
	value, closer, err := from.Get(key)
	if errors.Is(err, pebble.ErrNotFound) {
		return record, false, nil
	}
	if err != nil {
		return record, false, err
	}
	record, err = decode(value)
	if err = errors.Join(err, closer.Close()); err != nil {
		return record, false, fmt.Errorf("record %x: %w", key, err)
	}
	return record, true, nil
}

// recordAt decodes the record at which an iterator is.
func recordAt[T any](it *pebble.Iterator, decode func([]byte) (T, error)) (record T, err error) {
	value, err := it.ValueAndErr()
	if err != nil {
		return record, err
	}
	return decode(value)
}

func malformed(format string, args ...any) error {
	return fmt.Errorf("%w: %s", shard.ErrMalformed, fmt.Sprintf(format, args...))
}
