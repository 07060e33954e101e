package rpc

// A call enters a window (package admission) after its request is read and before it is decoded, because decoding is
// most of what a rejected call would cost. So a request is described from its encoding. Malformed bytes end the
// description early, and the decoder rejects them later.

import (
	"bytes"
	"hash/maphash"
	"iter"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/kiloraft/kiloraft/access/overload"
	"github.com/kiloraft/kiloraft/rpc/admission"
)

// requestShape says how the keys of a request are counted.
type requestShape uint8

const (
	exempt      requestShape = iota // the call never waits for a window
	oneKey                          // or one lease
	wholeRange                      // always a range
	etcdRange                       // a RangeRequest
	etcdDelete                      // a DeleteRangeRequest
	transaction                     // a TxnRequest
)

// The numbers of fields in etcd's API.
const (
	keyField, rangeEndField, limitField, revisionField, maxCreateRevisionField protowire.Number = 1, 2, 3, 4, 13
	compareField, successField, failureField                                   protowire.Number = 1, 2, 3
	rangeOpField, deleteOpField, txnOpField                                    protowire.Number = 1, 3, 4
	compareRangeEndField                                                       protowire.Number = 64
)

// jsonFieldsPerKey is about what an operation of a transaction has in JSON.
const jsonFieldsPerKey = 4

var rangeSeed = maphash.MakeSeed()

// describeProtobuf describes a request in protobuf.
func (s requestShape) describeProtobuf(encoded []byte) admission.Request {
	d, keys := description{Request: admission.Request{ReadOnly: s == etcdRange || s == transaction}}, 1
	switch s {
	case wholeRange:
		keys = overload.RangeKeys
	case etcdRange:
		keys = d.addRange(encoded)
	case etcdDelete:
		keys = d.addKeyOrRange(encoded, rangeEndField)
	case transaction:
		keys = d.addTxn(encoded, 0)
		d.Patient = false
		if !d.ReadOnly { // its ranges may be in a branch that is never taken, so it must not be taken for a list
			d.Ranges = -d.Ranges
		}
	}
	d.Cost = overload.Cost(keys, len(encoded))
	return d.Request
}

// describeJSON describes a request in JSON, which has a number of fields.
func (s requestShape) describeJSON(text []byte, fields int) admission.Request {
	keys, ranges := 0, 0
	switch s {
	case wholeRange:
		keys = overload.RangeKeys
	case transaction:
		keys = fields / jsonFieldsPerKey
		fallthrough
	case etcdRange, etcdDelete:
		ranges = bytes.Count(text, []byte(`"range`)) // range_end or rangeEnd
	}
	r := admission.Request{Cost: overload.Cost(keys+ranges*overload.RangeKeys, len(text)), ReadOnly: s == etcdRange}
	if ranges > 0 {
		r.Ranges = maphash.Bytes(rangeSeed, text)
	}
	return r
}

// description collects an admission.Request. Its methods return the number of keys that a message counts as.
type description struct {
	admission.Request
	fieldsSeen int
}

// fields yields the number and the value of each field of a message. The value of bytes has no length prefix.
func (d *description) fields(message []byte) iter.Seq2[protowire.Number, []byte] {
	return func(yield func(protowire.Number, []byte) bool) {
		for rest := message; len(rest) > 0; d.fieldsSeen++ {
			number, wireType, tagBytes := protowire.ConsumeTag(rest)
			if wireType == protowire.StartGroupType { // proto3 has none, and each level would scan those below it
				d.ReadOnly = false // the decoder skips a group in a small request, and reads on
				return
			}
			_, _, size := protowire.ConsumeField(rest)
			if size < 0 || d.fieldsSeen >= requestFieldsMax {
				return
			}
			value := rest[tagBytes:size]
			if wireType == protowire.BytesType {
				value, _ = protowire.ConsumeBytes(value)
			}
			if !yield(number, value) {
				return
			}
			rest = rest[size:]
		}
	}
}

// addRange describes a RangeRequest. The pages of a list differ only in their key and revision, and get the same hash.
func (d *description) addRange(message []byte) (keys int) {
	var key []byte
	var isRange, hasLimit bool
	var hash maphash.Hash
	hash.SetSeed(rangeSeed)
	for number, value := range d.fields(message) {
		switch number {
		case keyField:
			key = value
			continue
		case revisionField:
			continue
		case rangeEndField:
			isRange = len(value) > 0
		case limitField:
			hasLimit = true
		case maxCreateRevisionField:
			// This is how clientv3's Campaign looks for its predecessor. If it fails before its deadline, the client
			// leaves its key behind, which blocks the election for as long as the session lives.
			d.Patient = true
		}
		_ = hash.WriteByte(byte(number)) // a Hash never fails
		_, _ = hash.Write(value)
	}
	if !isRange {
		return 1
	}
	if !hasLimit {
		_, _ = hash.Write(key)
	}
	d.Ranges += hash.Sum64()
	return overload.RangeKeys
}

// addKeyOrRange describes a message that is a range if it has a field.
func (d *description) addKeyOrRange(message []byte, rangeEnd protowire.Number) (keys int) {
	for number, value := range d.fields(message) {
		if number == rangeEnd && len(value) > 0 {
			d.Ranges += maphash.Bytes(rangeSeed, message)
			return overload.RangeKeys
		}
	}
	return 1
}

// addTxn describes a TxnRequest. Only one of its branches runs.
func (d *description) addTxn(message []byte, depth int) (keys int) {
	var success, failure int
	for number, value := range d.fields(message) {
		switch number {
		case compareField:
			keys += d.addKeyOrRange(value, compareRangeEndField)
		case successField:
			success += d.addOp(value, depth)
		case failureField:
			failure += d.addOp(value, depth)
		}
	}
	return keys + max(success, failure)
}

// addOp describes a RequestOp.
func (d *description) addOp(message []byte, depth int) (keys int) {
	for number, value := range d.fields(message) {
		switch {
		case number == rangeOpField:
			keys += d.addRange(value)
		case number == txnOpField && depth < requestDepthMax:
			keys += d.addTxn(value, depth+1)
		case number == deleteOpField:
			d.ReadOnly = false
			keys += d.addKeyOrRange(value, rangeEndField)
		default:
			d.ReadOnly = false
			keys++
		}
	}
	return max(keys, 1)
}
