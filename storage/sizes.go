package storage

import (
	"bytes"
	"fmt"

	"github.com/kiloraft/kiloraft/shard"
)

// SizesOptions define what View.Sizes reads. It begins no further key when a bound is
// reached.
type SizesOptions struct {
	Span     shard.Span // in the user keyspace
	KeysMax  int        // at least 1; deleted keys count
	BytesMax int        // of keys and values; at least 1
}

// Sizes describes the part of a span that View.Sizes has read.
type Sizes struct {
	Visited int // keys, deleted ones included
	Bytes   int // of keys and values
	// Resume is the Start of the next part, or nil if the end of the span was reached.
	Resume []byte
}

// Sizes calls each for every key of a span that has a value, in order, with the size of the
// key and its newest value in bytes. key is valid during the call. It fetches no value, so the size of
// a large one may be some bytes too high (versionOutline). It panics if the options are out of their bounds.
func (v *View) Sizes(o SizesOptions, each func(key []byte, bytes int)) (part Sizes, err error) {
	if !versioned(o.Span.Start) || o.KeysMax < 1 || o.BytesMax < 1 {
		panic(fmt.Sprintf("storage: sizes of %+v", o))
	}
	if err := v.prepareSpan(o.Span); err != nil {
		return part, err
	}
	var user []byte
	for ok := v.it.First(); ok; ok = v.it.NextPrefix() {
		key, rev, err := parseDataKey(v.it.Key())
		if err != nil {
			return part, err
		}
		if part.Visited >= o.KeysMax || part.Bytes >= o.BytesMax {
			part.Resume = bytes.Clone(key)
			return part, nil
		}
		user = append(user[:0], key...)
		part.Visited++
		version, err := v.outline(user, rev)
		if err != nil {
			return part, err
		}
		if version.valueRevision != 0 {
			if version, err = v.seekMarked(user, version.valueRevision); err != nil {
				return part, fmt.Errorf("key %x at revision %d: %w", user, rev, err)
			}
		}
		size := len(user) + version.valueBytes
		part.Bytes += size
		if !version.tombstone {
			each(user, size)
		}
	}
	return part, v.it.Error()
}
