package server

//lint:file-ignore SA1019 This file serves the deprecated service.

import (
	"context"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/internal/ratelimit"
	"github.com/kiloraft/kiloraft/server/internal/authn"
)

// admit authorizes a request of kiloraft.v1.KV, and then charges it to the rates of its user and its keys. paid is nil if none applies.
func (s *deprecatedKV) admit(ctx context.Context, request any) (paid *ratelimit.Charge, err error) {
	if err := authorizeKV(ctx, request); err != nil {
		return nil, err
	}
	caller := authn.FromContext(ctx)
	charge, ok := s.rates.Begin(caller.User())
	if !ok {
		return nil, nil
	}
	charge.Operator = caller.IsOperator()
	if addKVRequest(&charge, request); !charge.Limited() {
		return nil, nil
	}
	err = charge.Admit()
	return new(charge), err
}

// addKVRequest adds the cost of the native commands that a request becomes.
func addKVRequest(charge *ratelimit.Charge, request any) {
	switch q := request.(type) {
	case *pb.GetRequest:
		charge.Key(q.Key, 0)
	case *pb.PutRequest:
		charge.Key(q.Key, len(q.Value))
	case *pb.DeleteRequest:
		charge.Key(q.Key, 0)
	case *pb.CasRequest:
		charge.Key(q.Key, len(q.Value)+len(q.GetIfValue()))
	case *pb.ScanRequest:
		charge.Range(q.Start, unboundedIfEmpty(q.End))
	case *pb.DeleteRangeRequest:
		charge.Range(q.Start, unboundedIfEmpty(q.End))
	case *pb.MultiGetRequest:
		for _, key := range q.Keys {
			charge.Key(key, 0)
		}
	case *pb.MultiPutRequest:
		for _, p := range q.Pairs {
			charge.Key(p.GetKey(), len(p.GetValue()))
		}
	case *pb.BatchRequest:
		charge.List = ratelimit.Compares
		for _, c := range q.Compares {
			charge.Key(c.GetKey(), len(c.GetValue()))
		}
		charge.List = ratelimit.Then
		addKVOperations(charge, q.Then)
		charge.List = ratelimit.Else
		addKVOperations(charge, q.Otherwise)
	}
}

func addKVOperations(charge *ratelimit.Charge, operations []*pb.BatchOperation) {
	for _, operation := range operations {
		switch o := operation.GetOperation().(type) {
		case *pb.BatchOperation_Get:
			charge.Key(o.Get, 0)
		case *pb.BatchOperation_Put:
			charge.Key(o.Put.GetKey(), len(o.Put.GetValue()))
		case *pb.BatchOperation_Delete:
			charge.Key(o.Delete, 0)
		}
	}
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
