package format1

import (
	"encoding/binary"

	"github.com/kiloraft/kiloraft/internal/codec"
)

// In both formats a record of a log is format(1) term(uvarint) kind(1) data. The data of a normal entry is
// empty, or format(1) and operations, each after its length. An operation is
//
//	format 1    1 revision epochVersion                                      command
//	format 4    4 revision epochVersion flags(1) [version createRevision]    command
//
// and a command is kind(1) flags(1) session(8) sequence startRevision body.
const (
	entryNormal       = 1
	entryConfChange   = 2
	entryConfChangeV2 = 3
	entryAnchor       = 4

	entryDataFormat = 1

	oldOperationFormat = 1
	newOperationFormat = 4
	headerPrevious     = 1 << 0

	commandRetry = 1 << 0
)

// The kinds of commands in logs of format 1. Format 4 has the same numbers, and lacks kindRaise.
const (
	kindPut            = 1
	kindDelete         = 2
	kindIncrement      = 3
	kindCompareAndPut  = 4
	kindGet            = 5 // within a batch
	kindBatch          = 7
	kindDeleteRange    = 8
	kindRaise          = 10
	kindSetGCThreshold = 11
	kindComputeDigest  = 12
	kindCompareDigest  = 13
	kindSplit          = 14
)

const (
	compareValue    = 1
	compareRevision = 2
	compareAbsent   = 3
	comparePresent  = 4
)

// logRewriter converts the log of one replica, record by record.
type logRewriter struct {
	shard                uint64
	applied, appliedTerm uint64
	start                []byte // of the shard's span; a split does not change it
	epochVersion         uint64 // as applied; that of the meta shard never changes

	last  uint64 // index of the last converted record; 0: the applied one is still to come
	bound uint64 // of revisions, after that record
}

// convert returns the record of format 4, or nil if the log is cut above it.
func (l *logRewriter) convert(index uint64, record []byte) ([]byte, error) {
	if index < l.applied {
		return nil, nil
	}
	r := codec.NewReader(record)
	r.Format(recordFormat)
	term, kind := r.Uvarint(), r.Byte()
	data := r.Rest()
	switch expected := max(l.applied, l.last+1); {
	case r.Err() != nil:
		return nil, r.Err()
	case index != expected:
		return nil, malformed("the log of shard %d lacks entry %d", l.shard, expected)
	case index == l.applied && term != l.appliedTerm:
		return nil, malformed("entry %d has term %d, and was applied with term %d", index, term, l.appliedTerm)
	}
	l.last = index
	head := binary.AppendUvarint([]byte{recordFormat}, term)
	switch {
	case index == l.applied:
		return append(head, entryAnchor), nil
	case kind == entryConfChange, kind == entryConfChangeV2, kind == entryNormal && len(data) == 0:
		return record, nil
	case kind == entryNormal:
		return l.appendOperations(append(head, entryNormal), data)
	}
	return nil, malformed("an entry of kind %d", kind)
}

// finish checks that the log has reached the applied index. l may be nil.
func (l *logRewriter) finish() error {
	if l != nil && l.last == 0 {
		return malformed("the log of shard %d lacks entry %d", l.shard, l.applied)
	}
	return nil
}

// appendOperations appends the data of a normal entry. It is empty if no operation is left.
func (l *logRewriter) appendOperations(b, data []byte) ([]byte, error) {
	r := codec.NewReader(data)
	r.Format(entryDataFormat)
	for empty := len(b); r.Len() > 0 && r.Err() == nil; {
		op, err := l.convertOperation(r.Bytes())
		if err != nil {
			return nil, err
		}
		if op == nil {
			continue
		}
		if len(b) == empty {
			b = append(b, entryDataFormat)
		}
		b = codec.AppendBytes(b, op)
	}
	return b, r.Err()
}

// convertOperation returns an operation with the same effect, or nil if it has none.
func (l *logRewriter) convertOperation(op []byte) ([]byte, error) {
	r := codec.NewReader(op)
	r.Format(oldOperationFormat)
	revision, epochVersion := r.Uvarint(), r.Uvarint()
	kind, flags := r.Byte(), r.Byte()
	session, sequence, startRevision := r.Uint64(), r.Uvarint(), r.Uvarint()
	body := r.Rest()
	if r.Err() != nil {
		return nil, r.Err()
	}

	header := []byte{0}
	var err error
	switch kind {
	case kindPut:
		const lease = 0
		header, body = noPreviousValue(), append([]byte{lease}, body...)
	case kindBatch:
		header = noPreviousValue()
		body, err = convertBatch(body)
	case kindRaise:
		// A raise only advances the shard's last revision. So does a batch with one compare and no operations.
		const age, compares, then, otherwise = 0, 1, 0, 0
		kind, body = kindBatch, codec.AppendBytes([]byte{age, compares, then, otherwise, comparePresent}, l.start)
	case kindIncrement:
		// A replica refuses the increment otherwise, in both formats.
		if l.shard == metaShard && epochVersion == l.epochVersion && revision == 0 && flags&commandRetry == 0 {
			kind, body, err = l.convertIncrement(body)
		}
	case kindComputeDigest, kindCompareDigest:
		return nil, nil // a digest of the old bytes would not match
	case kindDelete, kindCompareAndPut, kindDeleteRange, kindSetGCThreshold, kindSplit:
	default:
		err = malformed("a command of kind %d", kind)
	}
	if err != nil {
		return nil, err
	}
	b := append(codec.AppendUvarints([]byte{newOperationFormat}, revision, epochVersion), header...)
	b = binary.BigEndian.AppendUint64(append(b, kind, flags), session)
	return append(codec.AppendUvarints(b, sequence, startRevision), body...), nil
}

// noPreviousValue returns the end of a header with which a put stores version 1 and its own revision as
// create revision. So does a replica that had applied the put before its conversion.
func noPreviousValue() []byte { return []byte{headerPrevious, 0, 0} }

// convertIncrement turns an increment of the bound into a put of the record. Other counters stay.
func (l *logRewriter) convertIncrement(body []byte) (kind byte, converted []byte, err error) {
	r := codec.NewReader(body)
	delta := r.Uvarint()
	switch key := r.Rest(); {
	case string(key) != boundKey:
		return kindIncrement, body, r.Err()
	case delta != boundIncrement:
		return 0, nil, malformed("the bound of revisions is raised by %d", delta)
	}
	l.bound += delta
	const lease = 0
	return kindPut, appendRecord(codec.AppendBytes([]byte{lease}, recordKey), l.bound), nil
}

// convertBatch gives a batch an age, and each of its puts a lease.
func convertBatch(body []byte) ([]byte, error) {
	const age, lease = 0, 0
	r := codec.NewReader(body)
	compares, then, otherwise := r.Uvarint(), r.Uvarint(), r.Uvarint()
	for i := uint64(0); i < compares && r.Err() == nil; i++ {
		kind := r.Byte()
		r.Bytes()
		switch kind {
		case compareValue:
			r.Bytes()
		case compareRevision:
			r.Uvarint()
		case compareAbsent, comparePresent:
		default:
			r.Fail("compare kind %d", kind)
		}
	}
	b := append([]byte{age}, body[:len(body)-r.Len()]...)
	for _, ops := range [...]uint64{then, otherwise} {
		for i := uint64(0); i < ops && r.Err() == nil; i++ {
			kind := r.Byte()
			b = codec.AppendBytes(append(b, kind), r.Bytes())
			switch kind {
			case kindPut:
				b = append(codec.AppendBytes(b, r.Bytes()), lease)
			case kindDelete, kindGet:
			default:
				r.Fail("operation of kind %d in a batch", kind)
			}
		}
	}
	return b, r.Done()
}
