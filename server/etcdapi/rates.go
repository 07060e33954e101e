package etcdapi

// A call is charged to the rates of its user and its keys (package internal/ratelimit) after it is authorized, and before its handler
// runs. What the handler asks of the cluster is free, however many requests that takes.
//
// etcd's clients do not back off, and a program that calls in a loop asks again as soon as it is refused. A refusal costs gRPC about
// what a get does, so such a loop would take the CPU that the limit is to protect. So the refusals of a flooded limit are delayed. The
// connection is still read: its other calls may be another tenant's.

import (
	"context"
	"errors"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/protobuf/proto"

	"github.com/kiloraft/kiloraft/internal/auth"
	"github.com/kiloraft/kiloraft/internal/ratelimit"
	"github.com/kiloraft/kiloraft/server/etcdapi/concurrencypb"
)

const (
	// A refusal is delayed by delayPerRefusal for each one that is being delayed, within these bounds. So up to a thousand callers get
	// a thousand refusals a second together.
	delayMin, delayMax = 100 * time.Millisecond, time.Second
	delayPerRefusal    = time.Millisecond
	// delayedMax bounds the refusals that are being delayed, each with a goroutine. Further ones are sent at once.
	delayedMax = 2048
)

// chargeRequest admits a request or returns its refusal. Guests charge their own requests. What keeps leases and watches alive is free,
// and so are the calls that manage the cluster.
func (c *call) chargeRequest(request proto.Message) error {
	charge, ok := c.rates.Begin(c.caller.User())
	if !ok || c.method.guest || c.method.lasting {
		return nil
	}
	charge.Operator = c.caller.IsOperator()
	walk(request, auth.Then, charge.Add)
	if !charge.Limited() {
		return nil
	}
	err := charge.Admit()
	c.paid = new(charge)
	return err
}

// chargeResponse charges the keys and values in a response, whose encoding has the given size.
func (c *call) chargeResponse(response proto.Message, size int) {
	if size >= ratelimit.TokenBytes && c.paid != nil {
		addResponse(c.paid, response)
		c.paid.Settle()
	}
}

func addResponse(charge *ratelimit.Charge, response proto.Message) {
	switch r := response.(type) {
	case *pb.RangeResponse:
		addReturned(charge, r.GetKvs()...)
	case *pb.RangeStreamResponse:
		addReturned(charge, r.GetRangeResponse().GetKvs()...)
	case *pb.PutResponse:
		addReturned(charge, r.GetPrevKv())
	case *pb.DeleteRangeResponse:
		addReturned(charge, r.GetPrevKvs()...)
	case *concurrencypb.LeaderResponse:
		addReturned(charge, r.GetKv())
	case *pb.TxnResponse:
		for _, op := range r.GetResponses() { // the getters of all but one return nil
			addResponse(charge, op.GetResponseRange())
			addResponse(charge, op.GetResponsePut())
			addResponse(charge, op.GetResponseDeleteRange())
			addResponse(charge, op.GetResponseTxn())
		}
	}
}

func addReturned(charge *ratelimit.Charge, rows ...*mvccpb.KeyValue) {
	for _, kv := range rows {
		if kv != nil {
			charge.Returned(kv.Key, len(kv.Key)+len(kv.Value))
		}
	}
}

// finishRefusal returns the error of a handler, or what its caller gets if that is the refusal of a rate.
func (s *Server) finishRefusal(c *call, err error) error {
	refusal, ok := errors.AsType[*ratelimit.Refusal](err)
	if !ok {
		return err
	}
	if refusal.Flooded {
		s.delayRefusal(c)
	}
	if c.method.guest {
		return err
	}
	return limitStatus(rpctypes.ErrGRPCRequestTooManyRequests, refusal.Prefix+refusal.User, refusal)
}

// delayRefusal frees the memory of a call, and waits.
func (s *Server) delayRefusal(c *call) {
	delayed := s.delayed.Add(1)
	defer s.delayed.Add(-1)
	if delayed > delayedMax {
		return
	}
	c.memory.Close()
	timer := time.NewTimer(refusalDelay(c, delayed))
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-c.Done():
	case <-s.cfg.Stopping:
	}
}

// refusalDelay leaves the caller half of its time. A call that ended by its deadline would not know that it has written nothing.
func refusalDelay(ctx context.Context, delayed int64) time.Duration {
	delay := min(max(time.Duration(delayed)*delayPerRefusal, delayMin), delayMax)
	if deadline, ok := ctx.Deadline(); ok {
		return min(delay, time.Until(deadline)/2)
	}
	return delay
}
