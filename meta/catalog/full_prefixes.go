package catalog

import (
	"fmt"
	"slices"

	"github.com/kiloraft/kiloraft/access/limits"
	"github.com/kiloraft/kiloraft/access/quota"
	"github.com/kiloraft/kiloraft/internal/codec"
	"github.com/kiloraft/kiloraft/shard"
)

// FullPrefixes is the record of the prefixes that have reached a quota, of cluster version 7. Backups leave it out, because counts
// find them again.
type FullPrefixes struct {
	Sequence uint64       // counts the writes of the record; 0 in a cluster that has none
	Prefixes []quota.Full // in order; never modified
}

const (
	fullPrefixesFormat         = 1
	fullPrefixesFormatCeilings = 2 // of cluster version 8: each prefix ends with its ceiling
)

func fullPrefixesKey() []byte { return append([]byte{shard.SystemKeyspace}, "full-prefixes"...) }

func appendFullPrefixes(b []byte, record FullPrefixes) []byte {
	format := byte(fullPrefixesFormat)
	if slices.ContainsFunc(record.Prefixes, func(f quota.Full) bool { return f.Ceiling != 0 }) {
		format = fullPrefixesFormatCeilings
	}
	b = codec.AppendUvarints(append(b, format), record.Sequence, uint64(len(record.Prefixes)))
	for _, f := range record.Prefixes {
		b = codec.AppendUvarints(codec.AppendBytes(b, f.Prefix), f.Use.Keys, f.Use.Bytes)
		if format == fullPrefixesFormatCeilings {
			b = codec.AppendUvarints(b, f.Ceiling)
		}
	}
	return b
}

func decodeFullPrefixes(value []byte) (FullPrefixes, error) {
	if value == nil {
		return FullPrefixes{}, nil
	}
	r := codec.NewReader(value)
	format := byte(fullPrefixesFormat)
	if len(value) > 0 && value[0] == fullPrefixesFormatCeilings {
		format = fullPrefixesFormatCeilings
	}
	r.Format(format)
	record := FullPrefixes{Sequence: r.Uvarint()}
	count := r.Uvarint()
	if count > limits.CountMax {
		r.Fail("%d prefixes", count)
	}
	for previous := ""; count > 0 && r.Err() == nil; count-- {
		f := quota.Full{Prefix: string(r.Bytes()), Use: quota.Use{Keys: r.Uvarint(), Bytes: r.Uvarint()}}
		if format == fullPrefixesFormatCeilings {
			f.Ceiling = r.Uvarint()
		}
		if f.Prefix <= previous {
			r.Fail("prefixes out of order")
		}
		record.Prefixes, previous = append(record.Prefixes, f), f.Prefix
	}
	if err := r.Done(); err != nil {
		return FullPrefixes{}, fmt.Errorf("the record of full prefixes: %w", err)
	}
	return record, nil
}

// ReadFullPrefixes reads the record, linearizably.
func (c *Catalog) ReadFullPrefixes(done func(FullPrefixes, error)) {
	readRecord(c, "reading the full prefixes", fullPrefixesKey(), decodeFullPrefixes, done)
}

// ReplaceFullPrefixes writes the record if it still has the sequence number on which the caller has decided. So a late write of a
// deposed leader replaces no newer decision. done gets the record as it is then.
func (c *Catalog) ReplaceFullPrefixes(sequence uint64, prefixes []quota.Full, done func(FullPrefixes, error)) {
	changeRecord(c, "recording the full prefixes", fullPrefixesKey(), decodeFullPrefixes, func(old FullPrefixes) ([]byte, error) {
		if old.Sequence != sequence {
			return nil, nil
		}
		return appendFullPrefixes(nil, FullPrefixes{Sequence: sequence + 1, Prefixes: prefixes}), nil
	}, done)
}
