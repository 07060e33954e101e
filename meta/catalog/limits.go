package catalog

// The limits have a record of their own. It may have a megabyte, so it does not lie among the settings, which every node reads
// whole. A mark lies there instead, and is written before the record. Only a node that has seen the mark reads the record, so a
// cluster that never had a limit sends nothing for them.

import (
	"bytes"
	"encoding/binary"
	"fmt"

	"github.com/kiloraft/kiloraft/access/limits"
	"github.com/kiloraft/kiloraft/internal/codec"
	"github.com/kiloraft/kiloraft/shard"
)

const limitsFormat = 1

// LimitsRecord is the record with the cluster's limits. It is immutable.
type LimitsRecord struct {
	Set *limits.Set
	// Sequence counts the writes of the record. It is 0 in a cluster that has none.
	Sequence uint64

	nonce uint64 // random, because a disk image may take Sequence back
	value []byte
}

func limitsKey() []byte { return append([]byte{shard.SystemKeyspace}, "limits"...) }

func limitsMark() Record { return Record{Key: settingKey("~limits"), Value: []byte{limitsFormat}} }

func newLimitsRecord(set *limits.Set, sequence, nonce uint64) *LimitsRecord {
	l := &LimitsRecord{Set: set, Sequence: sequence, nonce: nonce}
	l.value = limits.AppendSet(l.stamp(), set)
	return l
}

// Value returns the record as it is stored, or nil if the cluster has none.
func (l *LimitsRecord) Value() []byte { return l.value }

// stamp returns the beginning of the value, which no other value has.
func (l *LimitsRecord) stamp() []byte {
	return binary.BigEndian.AppendUint64(codec.AppendUvarints([]byte{limitsFormat}, l.Sequence), l.nonce)
}

// DecodeLimitsRecord decodes the record's value, which is empty if there is none. The record refers to it.
func DecodeLimitsRecord(value []byte) (*LimitsRecord, error) {
	if len(value) == 0 {
		return &LimitsRecord{}, nil
	}
	r := codec.NewReader(value)
	r.Format(limitsFormat)
	l := &LimitsRecord{Sequence: r.Uvarint(), nonce: r.Uint64(), Set: limits.ReadSet(&r), value: value}
	if l.Sequence == 0 {
		r.Fail("the sequence number 0")
	}
	if err := r.Done(); err != nil {
		return nil, fmt.Errorf("the record of the limits: %w", err)
	}
	return l, nil
}

// ReadLimits reads the record, linearizably. known is an earlier record, or nil. If that is still the record, only its first bytes
// are sent, and done gets known itself.
func (c *Catalog) ReadLimits(known *LimitsRecord, done func(*LimitsRecord, error)) {
	const what = "reading the limits"
	if known == nil || known.Sequence == 0 {
		readRecord(c, what, limitsKey(), DecodeLimitsRecord, done)
		return
	}
	r := &request{c: c, what: what, end: func(err error) { done(nil, err) }}
	r.run(func() {
		r.do(shard.Command{Kind: shard.KindGetChanged, Key: limitsKey(), Expect: known.stamp()}, func(res shard.Result) {
			if bytes.Equal(res.Value, known.stamp()) {
				done(known, nil)
				return
			}
			done(DecodeLimitsRecord(res.Value))
		})
	})
}

// ChangeLimits replaces the limits by what edit makes of them, and passes the resulting record to done. edit runs again if another
// writer was faster or an answer was lost, so it may meet its own result. Its error is returned as it is.
func (c *Catalog) ChangeLimits(edit func(current *limits.Set) (*limits.Set, error), done func(*LimitsRecord, error)) {
	const what = "changing the limits"
	nonce, mark := c.env.Uint64(), limitsMark()
	succeed := func(old *LimitsRecord) ([]byte, error) {
		set, err := edit(old.Set)
		if err != nil || set.Equal(old.Set) {
			return nil, err
		}
		return newLimitsRecord(set, old.Sequence+1, nonce).value, nil
	}
	r := &request{c: c, what: what, end: func(err error) { done(nil, err) }}
	r.run(func() {
		r.do(shard.Command{Kind: shard.KindPut, Key: mark.Key, Value: mark.Value}, func(shard.Result) {
			changeRecord(c, what, limitsKey(), DecodeLimitsRecord, succeed, done)
		})
	})
}

// RecoveredLimits returns the records to write in a recovery of the meta shard. They have the newer of the replica's limits and its
// node's copy, which is empty if there is none. get is that of RecoveredCounters.
func RecoveredLimits(get func(key []byte) ([]byte, error), nodeCopy []byte) ([]Record, error) {
	value, err := get(limitsKey())
	if err != nil {
		return nil, err
	}
	newer, err := DecodeLimitsRecord(value)
	if err != nil {
		return nil, err
	}
	copied, err := DecodeLimitsRecord(nodeCopy)
	if err != nil {
		return nil, fmt.Errorf("the node's copy of %w", err)
	}
	if copied.Sequence > newer.Sequence {
		newer = copied
	}
	if newer.Sequence == 0 {
		return nil, nil
	}
	recovered := newLimitsRecord(newer.Set, newer.Sequence+recoveredLimitsJump, newer.nonce)
	return []Record{limitsMark(), {Key: limitsKey(), Value: recovered.value}}, nil
}
