package machine

import (
	"bytes"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// walkQuery has the arguments of a walk (dry_run.go).
type walkQuery struct {
	method            walkMethod
	start, end        []byte
	above, upTo       shard.Revision
	op                shard.OpID
	reverse, keysOnly bool
	rowsMax           int
}

type walkMethod byte

const (
	methodScan walkMethod = iota
	methodFindOp
	methodFindOpInSpan
	methodWrittenBetween
)

func (q *walkQuery) equal(o *walkQuery) bool {
	return q.method == o.method && bytes.Equal(q.start, o.start) && bytes.Equal(q.end, o.end) &&
		q.above == o.above && q.upTo == o.upTo && q.op == o.op &&
		q.reverse == o.reverse && q.keysOnly == o.keysOnly && q.rowsMax == o.rowsMax
}

// walkResult is a walk and what it has returned.
type walkResult struct {
	query    walkQuery
	rows     []shard.Row
	resume   []byte
	revision shard.Revision
	keys     int
	written  []byte // a key
}

// run makes the walk in a view.
func (q *walkQuery) run(v Reader) (r walkResult, err error) {
	span := shard.Span{Start: q.start, End: q.end}
	switch q.method {
	case methodScan:
		r.rows, r.resume, err = v.Scan(storage.ScanOptions{Span: span, At: q.upTo, Reverse: q.reverse,
			KeysOnly: q.keysOnly, RowsMax: q.rowsMax})
	case methodFindOp:
		r.revision, _, err = v.FindOp(q.start, q.op, q.above)
	case methodFindOpInSpan:
		r.revision, r.keys, err = v.FindOpInSpan(span, q.op, q.above)
	case methodWrittenBetween:
		r.written, err = v.WrittenBetween(span, q.above, q.upTo)
	}
	return r, err
}

// walk returns the result of a walk over what was committed before the turn.
func (m *Machine) walk(q walkQuery) (walkResult, error) {
	if m.dryRun != nil {
		return m.dryRun.record(q)
	}
	if recorded := m.turn.recorded; len(recorded) > 0 && recorded[0].query.equal(&q) {
		m.turn.recorded = recorded[1:]
		return recorded[0], nil
	}
	return q.run(m.committed())
}
