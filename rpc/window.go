package rpc

import (
	"context"
	"time"

	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/peer"

	"github.com/kiloraft/kiloraft/rpc/admission"
	"github.com/kiloraft/kiloraft/rpc/calls"
)

// requestShapes has the methods that wait for the window. What keeps a session alive is exempt: watches, keep-alives
// and logins. So is what frees something, and what operators need.
var requestShapes = map[string]requestShape{
	etcdpb.KV_Range_FullMethodName:              etcdRange,
	etcdpb.KV_RangeStream_FullMethodName:        etcdRange,
	etcdpb.KV_DeleteRange_FullMethodName:        etcdDelete,
	etcdpb.KV_Put_FullMethodName:                oneKey,
	etcdpb.KV_Txn_FullMethodName:                transaction,
	etcdpb.Lease_LeaseGrant_FullMethodName:      oneKey,
	etcdpb.Lease_LeaseTimeToLive_FullMethodName: oneKey,
	etcdpb.Lease_LeaseLeases_FullMethodName:     wholeRange,
}

// JSONTransport is a Transport that converts requests from JSON.
type JSONTransport interface {
	// BeforeConversion sets a function that gets each request as it was read. Its error ends the read.
	BeforeConversion(check func(text []byte, fields int) error)
}

// enterWindow waits until the call may run. The goroutine of the handler calls place.Leave afterwards.
func (c *Call) enterWindow(r admission.Request, size int) error {
	if c.Method.shape == exempt {
		return nil
	}
	waited, err := c.place.Enter(c, c.Memory.Connection(), r)
	if waited > 0 {
		c.record.Waited(calls.Throttle, calls.Now()-waited)
	}
	if err != nil {
		c.record.Received(calls.Request{Calls: 1, Bytes: size})
	}
	return err
}

// ReservePacedSlot is ReserveScanSlot for a read that will also wait for a pacer. It first moves the call to that
// pacer's window, which may reject a call that only reads.
func ReservePacedSlot(ctx context.Context, pacer admission.PacerID) (release func(), err error) {
	if c := CallOf(ctx); c != nil {
		waited, err := c.place.MoveToPacer(ctx, pacer, !c.Memory.HasSlot())
		if waited > 0 {
			c.record.Waited(calls.Throttle, calls.Now()-waited)
		}
		if err != nil {
			return nil, err
		}
	}
	return reserveScanSlot(ctx, pacer)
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
	if !budget.MayShed() || requestShapes[method] == exempt {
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
