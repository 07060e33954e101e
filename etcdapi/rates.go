package etcdapi

// A call is charged to the rates of its user and its keys (package access/ratelimit) after it is authorized, and before its handler
// runs. What the handler asks of the cluster is free, however many requests that takes.

import (
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"

	"github.com/kiloraft/kiloraft/access/auth"
	"github.com/kiloraft/kiloraft/access/ratelimit"
	"github.com/kiloraft/kiloraft/api/concurrencypb"
	"github.com/kiloraft/kiloraft/rpc"
)

// chargeRequest admits a request or returns its refusal. What keeps leases and watches alive is free,
// and so are the calls that manage the cluster.
func (s *Server) chargeRequest(c *rpc.Call, request proto.Message) error {
	charge, ok := s.cfg.Rates.Begin(c.Caller.User())
	if !ok || c.Method.Lasting {
		return nil
	}
	charge.Operator = c.Caller.IsOperator()
	walk(request, auth.Then, charge.Add)
	if !charge.Limited() {
		return nil
	}
	err := charge.Admit()
	c.Paid = new(charge)
	return err
}

// chargeResponse charges the keys and values in a response, whose encoding has the given size.
func chargeResponse(c *rpc.Call, response proto.Message, size int) {
	if size >= ratelimit.TokenBytes && c.Paid != nil {
		addResponse(c.Paid, response)
		c.Paid.Settle()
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
