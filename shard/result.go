package shard

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/kiloraft/kiloraft/internal/codec"
)

// Row is a key of a scan.
type Row struct {
	Key      []byte // full key
	Value    []byte
	Revision Revision
	KeyMeta  // zero in the system keyspace
}

// Result is the result of a command without an error. The slices of a decoded result alias
// the frame.
type Result struct {
	// Revision is that of the write, 0 if it wrote nothing; that of the version that a get
	// found; that at which a page or a batch of gets was read; or the last one of an allocation.
	Revision Revision
	// Found reports whether a get found a value, or all compares held.
	Found bool
	// AddFailed marks the result of an add that has failed, among the Results of a batch. Value is then the counter that
	// would overflow, and empty if the key has another value. It is encoded as Found without a Revision.
	AddFailed bool
	// Value is what a get found; the counter after an increment (8 bytes, big endian); the
	// current value if the compare of a KindCompareAndPut did not hold; or the compacted
	// revision (see Revisions).
	Value   []byte
	KeyMeta       // of the value that a get found
	Rows    []Row // of a scan
	// Resume is the Start of the next page of a scan, the End if it is in reverse, or the Start
	// of the next KindDeleteRange. It is nil at the end of the range.
	Resume []byte
	// Count is the number of keys that a delete-range deleted or a scan counted, or of allocated revisions. See also
	// KindWatch and KindWatchControl.
	Count uint64
	// ReadAt is the revision at which a compare of a batch has failed, if the batch was answered as a read; that of a
	// get with Stale or AtNewest; or LeaseResult.Newest. It is encoded in the place of Count; see Interpret.
	ReadAt Revision
	// FailedKey is the full key at which a compare of a batch has failed: that of the compare, or one that was written
	// in its range. It is nil below cluster version 15. It is encoded in the place of Resume; see Interpret.
	FailedKey []byte
	// Results has one element for each operation of the executed list of a batch, in its order. They
	// have no Results themselves.
	Results []Result
}

// Interpret completes the decoding of the result of a command of some kind. A frame does not name the kind, so
// DecodeResponses returns as Count what is the ReadAt of gets, batches and commands about leases, and as Resume what
// is the FailedKey of a batch or a share.
func (r *Result) Interpret(kind Kind) {
	if r.Resume != nil && (kind == KindBatch || kind == KindPrepare || kind == KindEvaluate) {
		r.Resume, r.FailedKey = nil, r.Resume
	}
	if r.Count != 0 && (kind == KindGet || kind == KindBatch || kind.IsAboutLeases()) {
		r.Count, r.ReadAt = 0, Revision(r.Count)
	}
}

// OwnRevision stands for the revision of a batch in the results of its operations while that is not known.
const OwnRevision = MaxRevision

// SetOwnRevision replaces OwnRevision in the results of a batch.
func (r *Result) SetOwnRevision(revision Revision) {
	set := func(r *Revision) {
		if *r == OwnRevision {
			*r = revision
		}
	}
	for i := range r.Results {
		result := &r.Results[i]
		set(&result.Revision)
		set(&result.CreateRevision)
		for j := range result.Rows {
			set(&result.Rows[j].Revision)
			set(&result.Rows[j].CreateRevision)
		}
	}
}

// Bytes returns the number of bytes of all keys and values in r.
func (r *Result) Bytes() int {
	n := len(r.Value)
	for i := range r.Rows {
		n += len(r.Rows[i].Key) + len(r.Rows[i].Value)
	}
	for i := range r.Results {
		n += r.Results[i].Bytes()
	}
	return n
}

// BatchSize is what the operations of a batch have read and removed. One answer contains it, so Rows is at most
// PageRowsMax, Bytes at most PageBytesMax, and Deleted at most DeleteRangeMax.
type BatchSize struct {
	Rows, Bytes uint64
	Deleted     uint64 // keys of deleted ranges
}

// Add adds the results of operations.
func (s *BatchSize) Add(results []Result) {
	for i := range results {
		s.Rows += uint64(len(results[i].Rows))
		s.Bytes += uint64(results[i].Bytes())
		s.Deleted += results[i].Count
	}
}

// Refusal returns the error of a batch that is too large, or nil.
func (s *BatchSize) Refusal() error {
	switch {
	case s.Rows > PageRowsMax:
		return InputBatch.Invalidf("reads ranges with more than %d keys; set a limit", PageRowsMax)
	case s.Bytes > PageBytesMax:
		return InputBatch.Invalidf("gets more than %d bytes of values", PageBytesMax)
	case s.Deleted > DeleteRangeMax:
		return InputBatch.Invalidf("deletes ranges with more than %d keys", DeleteRangeMax)
	}
	return nil
}

// Clone returns a copy of r that shares no memory with it.
func (r *Result) Clone() Result {
	arena := make([]byte, 0, r.Bytes())
	return r.clone(&arena)
}

// clone takes the memory for keys and values from arena.
func (r *Result) clone(arena *[]byte) Result {
	c := *r
	c.Value, c.Resume, c.FailedKey = move(r.Value, arena), bytes.Clone(r.Resume), bytes.Clone(r.FailedKey)
	if r.Rows != nil {
		c.Rows = make([]Row, len(r.Rows))
	}
	for i := range r.Rows {
		row := &r.Rows[i]
		c.Rows[i] = Row{Key: move(row.Key, arena), Value: move(row.Value, arena), Revision: row.Revision, KeyMeta: row.KeyMeta}
	}
	if r.Results != nil {
		c.Results = make([]Result, len(r.Results))
	}
	for i := range r.Results {
		c.Results[i] = r.Results[i].clone(arena)
	}
	return c
}

// move copies b to the end of arena, which has room for it.
func move(b []byte, arena *[]byte) []byte {
	if b == nil {
		return nil
	}
	first := len(*arena)
	*arena = append(*arena, b...)
	return (*arena)[first:len(*arena):len(*arena)]
}

const (
	resultFound  = 1 << 0
	resultValue  = 1 << 1
	resultRows   = 1 << 2
	resultResume = 1 << 3
	resultCount  = 1 << 4
	resultList   = 1 << 5
	resultMeta   = 1 << 6
	resultKnown  = 1<<7 - 1
)

// usualRowOverheadBytes is enough for the lengths, revisions and lease of nearly every encoded row.
const usualRowOverheadBytes = 32

func appendResult(b []byte, res *Result) []byte {
	var flags byte
	if res.Found || res.AddFailed {
		flags |= resultFound
	}
	if len(res.Value) > 0 {
		flags |= resultValue
	}
	if len(res.Rows) > 0 {
		flags |= resultRows
	}
	resume := res.Resume
	if res.FailedKey != nil { // no result has both
		resume = res.FailedKey
	}
	if resume != nil {
		flags |= resultResume
	}
	count := cmp.Or(res.Count, uint64(res.ReadAt)) // no result has both
	if count > 0 {
		flags |= resultCount
	}
	if len(res.Results) > 0 {
		flags |= resultList
	}
	if res.KeyMeta != (KeyMeta{}) {
		flags |= resultMeta
	}
	b = append(b, flags)
	b = codec.AppendUvarints(b, uint64(res.Revision))
	if flags&resultMeta != 0 {
		b = appendKeyMeta(b, res.KeyMeta)
	}
	if flags&resultValue != 0 {
		b = codec.AppendBytes(b, res.Value)
	}
	if flags&resultRows != 0 {
		// Growing row by row would allocate five times the size of a page.
		b = slices.Grow(b, res.Bytes()+len(res.Resume)+len(res.Rows)*usualRowOverheadBytes)
		b = codec.AppendUvarints(b, uint64(len(res.Rows)))
		for i := range res.Rows {
			row := &res.Rows[i]
			b = codec.AppendBytes(b, row.Key)
			b = appendKeyMeta(codec.AppendUvarints(b, uint64(row.Revision)), row.KeyMeta)
			b = codec.AppendBytes(b, row.Value)
		}
	}
	if flags&resultResume != 0 {
		b = codec.AppendBytes(b, resume)
	}
	if flags&resultCount != 0 {
		b = codec.AppendUvarints(b, count)
	}
	if flags&resultList != 0 {
		b = codec.AppendUvarints(b, uint64(len(res.Results)))
		for i := range res.Results {
			b = appendResult(b, &res.Results[i])
		}
	}
	return b
}

// operationResult decodes one of the Results of a batch. Whatever an operation finds has a revision.
func (r *reader) operationResult() Result {
	res := r.result(resultKnown &^ resultList)
	if res.Found && res.Revision == 0 {
		res.Found, res.AddFailed = false, true
	}
	return res
}

// result decodes what appendResult appended, with no other flags than those allowed.
func (r *reader) result(allowed byte) Result {
	var res Result
	flags := r.Byte()
	if r.Err() == nil && flags&^allowed != 0 {
		r.Fail("result flags %#x", flags)
		return res
	}
	res.Found = flags&resultFound != 0
	res.Revision = r.revision()
	if flags&resultMeta != 0 {
		res.KeyMeta = r.keyMeta()
	}
	if flags&resultValue != 0 {
		res.Value = r.Bytes()
	}
	if flags&resultRows != 0 {
		n := r.Uvarint()
		// A row has at least six bytes here, and many times as much in memory.
		if n > PageRowsMax || n > uint64(r.Len())/6 {
			r.Fail("%d rows in %d bytes", n, r.Len())
			return res
		}
		res.Rows = make([]Row, 0, n)
		for range n {
			res.Rows = append(res.Rows, Row{Key: r.Bytes(), Revision: r.revision(), KeyMeta: r.keyMeta(), Value: r.Bytes()})
		}
	}
	if flags&resultResume != 0 {
		res.Resume = r.Bytes()
	}
	if flags&resultCount != 0 {
		res.Count = r.Uvarint()
	}
	if flags&resultList != 0 {
		n := r.Uvarint()
		// A result has at least two bytes here. A share returns those of both lists.
		if n > 2*BatchListMax || n > uint64(r.Len())/2 {
			r.Fail("%d results in %d bytes", n, r.Len())
			return res
		}
		res.Results = make([]Result, n)
		for i := range res.Results {
			res.Results[i] = r.operationResult()
		}
	}
	return res
}
