package catalog

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/kiloraft/kiloraft/internal/codec"
	"github.com/kiloraft/kiloraft/shard"
)

// OperationState is the state of an operation.
type OperationState byte

const (
	OperationRunning   OperationState = 1
	OperationDone      OperationState = 2
	OperationFailed    OperationState = 3
	OperationCancelled OperationState = 4
)

func (s OperationState) String() string {
	switch s {
	case OperationRunning:
		return "running"
	case OperationDone:
		return "done"
	case OperationFailed:
		return "failed"
	case OperationCancelled:
		return "cancelled"
	}
	return fmt.Sprintf("operation state %d", byte(s))
}

// Operation is a change of a shard's replicas, or a merge, that an operator requested. It is recorded before
// its first step. So whichever node drives placement carries it out, and no automatic decision
// undoes it meanwhile.
type Operation struct {
	ID    uint64 // unique in the cluster, and growing
	Shard shard.ID
	// Source is the node whose replica is removed, Target the node that gets one. Either may be 0.
	Source, Target shard.NodeID
	// Nodes, if not empty, are the nodes of all voters, the leader's first. Source and Target
	// are 0 then.
	Nodes []shard.NodeID
	// Merge, if not nil, asks for Shard to be absorbed by its left neighbour. It excludes Source, Target and Nodes.
	Merge  *Merge
	State  OperationState
	Reason string // why it failed
	// Began and Ended are Unix times in seconds, for operators. They come from different clocks.
	// Ended is 0 while the operation runs. It is also 0 if the version of Kiloraft that ended the
	// operation did not record the time.
	Began, Ended uint64
}

// Merge is the border that an operation removes, as it was when the operation began.
type Merge struct {
	Left  shard.ID    // for operators; another shard ends at Key if this one is split or absorbed in the meantime
	Key   []byte      // full key at which the operation's shard starts
	Epoch shard.Epoch // of that shard
}

// MergedBy reports whether a descriptor proves that the merge of an operation is done.
func (op *Operation) MergedBy(d *shard.Descriptor) bool {
	return d.Absorbed(&shard.Descriptor{ID: op.Shard, Span: shard.Span{Start: op.Merge.Key}, Epoch: op.Merge.Epoch})
}

// Involves reports whether the operation is about a shard.
func (op *Operation) Involves(id shard.ID) bool {
	return op.Shard == id || op.Merge != nil && op.Merge.Left == id
}

// A shard has one record, that of its last operation. So two operations on one shard cannot both
// begin.
const (
	operationPrefix    = "op/"
	operationFormat    = 1 // without Ended
	endedFormat        = 2
	nodesFormat        = 3 // with Ended, perhaps 0, and Nodes
	mergeFormat        = 4 // with Ended, perhaps 0, and Merge
	operationNodesMax  = 64
	operationReasonMax = 512 // bytes
)

func operationKey(id shard.ID) []byte {
	return binary.BigEndian.AppendUint64(append([]byte{shard.SystemKeyspace}, operationPrefix...), uint64(id))
}

func operationSpan() shard.Span {
	return shard.Span{Start: append([]byte{shard.SystemKeyspace}, operationPrefix...), End: append([]byte{shard.SystemKeyspace}, "op0"...)} // '0' follows '/'
}

func (op *Operation) encode() []byte {
	// A record without Ended keeps the format in which it was read, whichever version of Kiloraft
	// wrote it: ForgetOperation compares the bytes.
	format, fields := byte(operationFormat), []uint64{op.ID, uint64(op.Shard), uint64(op.Source), uint64(op.Target), uint64(op.State), op.Began}
	if op.Ended != 0 {
		format, fields = endedFormat, append(fields, op.Ended)
	}
	if len(op.Nodes) > 0 {
		format, fields = nodesFormat, append(fields[:6:6], op.Ended, uint64(len(op.Nodes)))
		for _, n := range op.Nodes {
			fields = append(fields, uint64(n))
		}
	}
	if m := op.Merge; m != nil {
		format, fields = mergeFormat, append(fields[:6:6], op.Ended, uint64(m.Left), m.Epoch.Version, m.Epoch.ConfVersion)
	}
	b := codec.AppendUvarints([]byte{format}, fields...)
	if op.Merge != nil {
		b = codec.AppendBytes(b, op.Merge.Key)
	}
	return append(b, strings.ToValidUTF8(op.Reason[:min(len(op.Reason), operationReasonMax)], "")...)
}

func decodeOperation(b []byte) (Operation, error) {
	r := codec.NewReader(b)
	format := r.Format(operationFormat, endedFormat, nodesFormat, mergeFormat)
	op := Operation{ID: r.Uvarint(), Shard: shard.ID(r.Uvarint()), Source: shard.NodeID(r.Uvarint()), Target: shard.NodeID(r.Uvarint())}
	state := r.Uvarint()
	op.State, op.Began = OperationState(state), r.Uvarint()
	if format >= endedFormat {
		op.Ended = r.Uvarint()
	}
	if format == nodesFormat {
		n := r.Uvarint()
		if n == 0 || n > operationNodesMax {
			r.Fail("%d nodes", n)
			n = 0
		}
		for range n {
			op.Nodes = append(op.Nodes, shard.NodeID(r.Uvarint()))
		}
	}
	if format == mergeFormat {
		op.Merge = &Merge{Left: shard.ID(r.Uvarint()), Epoch: shard.Epoch{Version: r.Uvarint(), ConfVersion: r.Uvarint()}, Key: bytes.Clone(r.Bytes())}
	}
	op.Reason = string(r.Rest())
	switch {
	case op.ID == 0 || op.Shard == 0:
		r.Fail("no ID or no shard")
	case state < uint64(OperationRunning) || state > uint64(OperationCancelled):
		r.Fail("state %d", state)
	case len(op.Reason) > operationReasonMax || !utf8.ValidString(op.Reason):
		r.Fail("a reason of %d bytes that is too long or not UTF-8", len(op.Reason))
	case format == endedFormat && (op.Ended == 0 || op.State == OperationRunning):
		r.Fail("ended at %d in state %v", op.Ended, op.State)
	case format == nodesFormat && (op.Source != 0 || op.Target != 0):
		r.Fail("both a list of nodes and a source or target")
	case format == mergeFormat && (op.Source != 0 || op.Target != 0 || op.Merge.Left == 0 || !shard.UserSpan().Contains(op.Merge.Key)):
		r.Fail("a merge with a source or target, or without a border")
	}
	if err := r.Done(); err != nil {
		return Operation{}, fmt.Errorf("operation record: %w", err)
	}
	return op, nil
}

// runningError is for a shard that has a running operation.
func runningError(op *Operation) error {
	return &shard.InvalidError{Field: "shard", Reason: fmt.Sprintf("%d has operation %d under way; wait for it (ops show %d) or end it (ops cancel %d)", op.Shard, op.ID, op.ID, op.ID)}
}

// BeginOperation records an operation to be carried out and returns it with its ID. It returns an
// InvalidError if the shard has a running operation. One call begins one operation, even if an
// answer is lost.
func (c *Catalog) BeginOperation(op Operation, done func(Operation, error)) {
	op.State, op.Reason, op.Ended = OperationRunning, "", 0
	c.allocateOperation(func(id uint64, err error) {
		if err != nil {
			done(Operation{}, err)
			return
		}
		op.ID = id
		c.changeOperation(op.Shard, fmt.Sprintf("recording an operation on shard %d", op.Shard), func(last *Operation) (bool, error) {
			switch {
			case last.ID == op.ID:
				return false, nil // written by an attempt whose answer was lost; it may even have ended
			case last.State == OperationRunning:
				return false, runningError(last)
			}
			*last = op
			return true, nil
		}, done)
	})
}

// CheckBeginOperation returns the error that BeginOperation would return, and writes nothing.
func (c *Catalog) CheckBeginOperation(id shard.ID, done func(error)) {
	c.changeOperation(id, fmt.Sprintf("reading the operation of shard %d", id), func(last *Operation) (bool, error) {
		if last.State == OperationRunning {
			return false, runningError(last)
		}
		return false, nil
	}, func(_ Operation, err error) { done(err) })
}

// EndOperation records how an operation ended and returns its record. ended is the caller's Unix
// time in seconds. An operation that has ended already stays as it is. If the shard's record is
// of another operation, EndOperation returns that one and writes nothing.
func (c *Catalog) EndOperation(id shard.ID, operation uint64, state OperationState, reason string, ended uint64, done func(Operation, error)) {
	c.changeOperation(id, fmt.Sprintf("ending operation %d", operation), func(last *Operation) (bool, error) {
		if last.ID != operation || last.State != OperationRunning {
			return false, nil
		}
		last.State, last.Reason, last.Ended = state, reason, ended
		return true, nil
	}, done)
}

// changeOperation changes the record of a shard's last operation. edit changes it in place and
// reports whether to write it. Without a record edit gets a zero Operation. done gets the
// operation as it is recorded then.
func (c *Catalog) changeOperation(id shard.ID, what string, edit func(last *Operation) (write bool, err error), done func(Operation, error)) {
	var op Operation
	r := &request{c: c, what: what, end: func(err error) { done(Operation{}, err) }}
	r.change(operationKey(id), func(old []byte) ([]byte, error) {
		op = Operation{}
		if old != nil {
			var err error
			if op, err = decodeOperation(old); err != nil {
				return nil, err
			}
		}
		if write, err := edit(&op); err != nil || !write {
			return nil, err
		}
		return op.encode(), nil
	}, func([]byte) { done(op, nil) })
}

// ListOperations lists the last operation of each shard that ever had one, in order of shard.
func (c *Catalog) ListOperations(done func([]Operation, error)) {
	list(c, "listing operations", operationSpan(), func(r shard.Row) (Operation, error) { return decodeOperation(r.Value) }, done)
}

// ForgetOperation removes the record of an operation that has ended, unless the record has
// changed.
func (c *Catalog) ForgetOperation(op Operation, done func(error)) {
	if op.State == OperationRunning {
		done(&shard.InvalidError{Field: "operation", Reason: fmt.Sprintf("%d is under way", op.ID)})
		return
	}
	r := &request{c: c, what: fmt.Sprintf("forgetting operation %d", op.ID), end: done}
	r.run(func() {
		r.do(shard.Command{Kind: shard.KindCompareAndPut, Key: operationKey(op.Shard), Expect: op.encode(), Delete: true}, func(shard.Result) { done(nil) })
	})
}
