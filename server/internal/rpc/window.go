package rpc

// A call enters the node's window (package admission) after its request is read and before it is decoded, because
// decoding is most of what a rejected call would cost. So the cost of a request is estimated from its encoding.

import (
	"bytes"
	"context"
	"strings"
	"time"

	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/peer"
	"google.golang.org/protobuf/encoding/protowire"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/internal/overload"
	"github.com/kiloraft/kiloraft/server/internal/calls"
	"github.com/kiloraft/kiloraft/server/internal/rpc/admission"
)

// requestShape says how the keys of a request are counted.
type requestShape uint8

const (
	exempt     requestShape = iota // the call never waits for the window
	oneKey                         // or one lease
	keyOrRange                     // a range if it has range_end
	wholeRange                     // always a range
	keyList                        // a key for each field
)

// requestShapes has the methods that wait for the window. What keeps a session alive is exempt: watches, keep-alives
// and logins. So is what frees something, and what operators need.
var requestShapes = map[string]requestShape{
	etcdpb.KV_Range_FullMethodName:              keyOrRange,
	etcdpb.KV_RangeStream_FullMethodName:        keyOrRange,
	etcdpb.KV_DeleteRange_FullMethodName:        keyOrRange,
	etcdpb.KV_Put_FullMethodName:                oneKey,
	etcdpb.KV_Txn_FullMethodName:                keyList,
	etcdpb.Lease_LeaseGrant_FullMethodName:      oneKey,
	etcdpb.Lease_LeaseTimeToLive_FullMethodName: oneKey,
	etcdpb.Lease_LeaseLeases_FullMethodName:     wholeRange,

	pb.KV_Get_FullMethodName:         oneKey,
	pb.KV_Put_FullMethodName:         oneKey,
	pb.KV_Delete_FullMethodName:      oneKey,
	pb.KV_Cas_FullMethodName:         oneKey,
	pb.KV_Scan_FullMethodName:        wholeRange,
	pb.KV_DeleteRange_FullMethodName: wholeRange,
	pb.KV_Batch_FullMethodName:       keyList,
	pb.KV_MultiGet_FullMethodName:    keyList,
	pb.KV_MultiPut_FullMethodName:    keyList,
}

const (
	rangeEndField protowire.Number = 2
	// jsonFieldsPerKey is about what an operation of a transaction has in JSON.
	jsonFieldsPerKey = 4
)

func (s requestShape) cost(fields int, hasRangeEnd bool, size int) int {
	keys := 1
	switch {
	case s == wholeRange, s == keyOrRange && hasRangeEnd:
		keys = overload.RangeKeys
	case s == keyList:
		keys = fields
	}
	return overload.Cost(keys, size)
}

// costOfProtobuf looks only at the fields of the outermost message.
func (s requestShape) costOfProtobuf(encoded []byte) int {
	fields, hasRangeEnd := 0, false
	for rest := encoded; len(rest) > 0 && fields < requestFieldsMax; fields++ {
		number, _, size := protowire.ConsumeField(rest)
		if size < 0 {
			break // the decoder refuses it
		}
		rest, hasRangeEnd = rest[size:], hasRangeEnd || number == rangeEndField
	}
	return s.cost(fields, hasRangeEnd, len(encoded))
}

func (s requestShape) costOfJSON(text []byte, fields int) int {
	hasRangeEnd := s == keyOrRange && bytes.Contains(text, []byte(`"range`)) // range_end or rangeEnd
	return s.cost(fields/jsonFieldsPerKey, hasRangeEnd, len(text))
}

// JSONTransport is a Transport that converts requests from JSON.
type JSONTransport interface {
	// BeforeConversion sets a function that gets each request as it was read. Its error ends the read.
	BeforeConversion(check func(text []byte, fields int) error)
}

// enterWindow waits until the call may run. The goroutine of the handler calls place.Leave afterwards.
func (c *Call) enterWindow(cost, size int) error {
	if c.Method.shape == exempt {
		return nil
	}
	waited, err := c.place.Enter(c, c.Memory.Connection(), cost)
	if waited > 0 {
		c.record.Waited(calls.Throttle, calls.Now()-waited)
	}
	if err != nil {
		c.record.Received(calls.Request{Calls: 1, Bytes: size})
	}
	return err
}

// WaitedForPacer notes that the call of ctx has waited for an admission.Pacer since a time of calls.Now.
func WaitedForPacer(ctx context.Context, began time.Duration) {
	if c := CallOf(ctx); c != nil {
		c.record.Waited(calls.Throttle, began)
		c.place.WaitedForPacer(calls.Now() - began)
	}
}

// UnreadConnection is a Connection that knows whether the node keeps up with reading it.
type UnreadConnection interface {
	Connection
	// Unread returns how long the socket has continuously had more to read.
	Unread() time.Duration
}

// Shed returns "too many requests" if a call of etcd's API is to be rejected before gRPC starts its handler. It runs on
// the goroutine that reads the connection.
func Shed(ctx context.Context, budget *admission.Budget, method string) error {
	if !budget.MayShed() || requestShapes[method] == exempt || !strings.HasPrefix(method, "/etcdserverpb.") {
		return nil
	}
	deadline, hasDeadline := ctx.Deadline()
	p, hasPeer := peer.FromContext(ctx)
	if !hasDeadline || !hasPeer {
		return nil
	}
	conn, ok := p.LocalAddr.(UnreadConnection)
	if !ok {
		return nil
	}
	if err := budget.Connection(conn.Closed()).Shed(time.Until(deadline), conn.Unread()); err != nil {
		return rpctypes.ErrGRPCRequestTooManyRequests
	}
	return nil
}
