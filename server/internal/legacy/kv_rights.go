package legacy

//lint:file-ignore SA1019 This file serves the deprecated service.

import (
	"context"

	"google.golang.org/grpc"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/internal/auth"
	"github.com/kiloraft/kiloraft/internal/ratelimit"
	"github.com/kiloraft/kiloraft/server/internal/audit"
	"github.com/kiloraft/kiloraft/server/internal/authn"
	"github.com/kiloraft/kiloraft/server/internal/rpc"
	"github.com/kiloraft/kiloraft/shard/replica"
)

// admit authorizes a request, and then charges it to the rates of its user and its keys. paid is nil if none applies.
// Every handler calls it first: the node's own client, which executes the request, may do everything.
func (s *KV) admit(ctx context.Context, request any) (paid *ratelimit.Charge, err error) {
	walkKV(request, rpc.RecordOf(ctx).AddOperation)
	caller := authn.FromContext(ctx)
	if err := requireKV(caller.Rights(), request); err != nil {
		method, _ := grpc.Method(ctx)
		caller.Record(ctx, audit.Event{Kind: audit.Refusal, Action: method, Err: err})
		return nil, err
	}
	charge, ok := s.rates.Begin(caller.User())
	if !ok {
		return nil, nil
	}
	charge.Operator = caller.IsOperator()
	walkKV(request, charge.Add)
	if !charge.Limited() {
		return nil, nil
	}
	err = charge.Admit()
	return new(charge), err
}

// requireKV returns a DeniedError unless rights suffice for a request.
func requireKV(rights *auth.Rights, request any) (err error) {
	if rights.IsRoot() {
		return nil
	}
	forUsers := walkKV(request, func(o auth.Operation) {
		if err == nil {
			err = replica.Require(rights, o)
		}
	})
	if !forUsers {
		return replica.RequireRoot(rights, "an unknown request or operation")
	}
	return err
}

// walkKV visits the operations of the native commands that a request becomes. It returns false if it does not know one.
func walkKV(request any, visit func(auth.Operation)) (forUsers bool) {
	switch q := request.(type) {
	case *pb.GetRequest:
		visit(auth.OnKey(auth.Read, q.Key, 0))
	case *pb.PutRequest:
		visit(auth.OnKey(auth.Write, q.Key, len(q.Value)))
	case *pb.DeleteRequest:
		visit(auth.OnKey(auth.Write, q.Key, 0))
	case *pb.CasRequest:
		visit(auth.OnKey(auth.ReadWrite, q.Key, len(q.Value)+len(q.GetIfValue())))
	case *pb.ScanRequest:
		visit(auth.OnRange(auth.Read, q.Start, unboundedIfEmpty(q.End)))
	case *pb.DeleteRangeRequest:
		visit(auth.OnRange(auth.ReadWrite, q.Start, unboundedIfEmpty(q.End)))
	case *pb.MultiGetRequest:
		for _, key := range q.Keys {
			visit(auth.OnKey(auth.Read, key, 0))
		}
	case *pb.MultiPutRequest:
		for _, p := range q.Pairs {
			visit(auth.OnKey(auth.Write, p.GetKey(), len(p.GetValue())))
		}
	case *pb.BatchRequest:
		for _, c := range q.Compares {
			visit(auth.OnKey(auth.Read, c.GetKey(), len(c.GetValue())).In(auth.Compares))
		}
		return walkList(q.Then, auth.Then, visit) && walkList(q.Otherwise, auth.Else, visit)
	default:
		return false
	}
	return true
}

func walkList(list []*pb.BatchOperation, branch auth.Branch, visit func(auth.Operation)) (forUsers bool) {
	for _, operation := range list {
		switch o := operation.GetOperation().(type) {
		case *pb.BatchOperation_Get:
			visit(auth.OnKey(auth.Read, o.Get, 0).In(branch))
		case *pb.BatchOperation_Put:
			visit(auth.OnKey(auth.Write, o.Put.GetKey(), len(o.Put.GetValue())).In(branch))
		case *pb.BatchOperation_Delete:
			visit(auth.OnKey(auth.Write, o.Delete, 0).In(branch))
		default:
			return false
		}
	}
	return true
}

func unboundedIfEmpty(end []byte) []byte {
	if len(end) == 0 {
		return nil
	}
	return end
}

// chargeRows charges the rows of a response. paid is the result of admit.
func chargeRows(paid *ratelimit.Charge, rows ...client.KeyValue) {
	if paid == nil {
		return
	}
	for i := range rows {
		paid.Returned(rows[i].Key, len(rows[i].Key)+len(rows[i].Value))
	}
	paid.Settle()
}

// chargeResults is chargeRows for a response that has values and no keys.
func chargeResults(paid *ratelimit.Charge, results []*pb.GetResponse, keyOf func(i int) []byte) {
	if paid == nil {
		return
	}
	for i, result := range results {
		paid.Returned(keyOf(i), len(result.Value))
	}
	paid.Settle()
}
