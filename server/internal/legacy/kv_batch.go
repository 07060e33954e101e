package legacy

//lint:file-ignore SA1019 This file serves the deprecated service.

import (
	"context"
	"fmt"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/shard"
)

func (s *KV) Cas(ctx context.Context, q *pb.CasRequest) (*pb.CasResponse, error) {
	paid, err := s.admit(ctx, q)
	if err != nil {
		return nil, err
	}
	condition, err := casCondition(q)
	if err != nil {
		return nil, err
	}
	swap, err := s.client.CompareAndSwap(ctx, q.Key, condition, q.Value)
	if err != nil {
		return nil, err
	}
	if !swap.Swapped {
		chargeRows(paid, client.KeyValue{Key: q.Key, Value: swap.Current.Value})
		return &pb.CasResponse{Current: toGetResponse(swap.Current)}, s.host.Reserve(ctx, 0, swap.Current)
	}
	return &pb.CasResponse{Held: true, Revision: uint64(swap.Revision)}, nil
}

func casCondition(q *pb.CasRequest) (none client.Condition, err error) {
	switch c := q.Condition.(type) {
	case *pb.CasRequest_IfValue:
		return client.IfValue(c.IfValue), nil
	case *pb.CasRequest_IfRevision:
		return client.IfRevision(shard.Revision(c.IfRevision)), nil
	case *pb.CasRequest_IfAbsent:
		if c.IfAbsent {
			return client.IfAbsent(), nil
		}
		return none, &shard.InvalidError{Field: "if_absent", Reason: "is false, which asks for nothing; it is true or left out"}
	}
	return none, &shard.InvalidError{Field: "condition", Reason: "is missing: if_value, if_revision or if_absent"}
}

// Batch has a revision only if it has written. The client also gives one to a batch that can only read.
func (s *KV) Batch(ctx context.Context, q *pb.BatchRequest) (*pb.BatchResponse, error) {
	paid, err := s.admit(ctx, q)
	if err != nil {
		return nil, err
	}
	b, err := toBatchRequest(q)
	if err != nil {
		return nil, err
	}
	done, err := s.client.Batch(ctx, b)
	if err != nil {
		return nil, err
	}
	executed := b.Then
	if !done.Held {
		executed = b.Else
	}
	r := &pb.BatchResponse{Held: done.Held}
	bytes := 0
	for i, result := range done.Results {
		if executed[i].Kind == shard.KindGet {
			r.Results, bytes = append(r.Results, toGetResponse(result.KeyValue)), bytes+len(result.Value)
			continue
		}
		r.Revision = uint64(done.Revision)
		r.Results = append(r.Results, &pb.GetResponse{Revision: r.Revision})
	}
	chargeResults(paid, r.Results, func(i int) []byte { return executed[i].Key })
	if r.Revision == 0 {
		return r, s.host.Reserve(ctx, bytes)
	}
	return r, nil
}

// toBatchRequest converts a batch. The client checks the rest.
func toBatchRequest(q *pb.BatchRequest) (b client.BatchRequest, err error) {
	if n := max(len(q.Compares), len(q.Then), len(q.Otherwise)); n > shard.BatchListMax {
		return b, shard.InputBatch.Invalidf("has %d entries in one list, the limit is %d", n, shard.BatchListMax)
	}
	for i, c := range q.Compares {
		compare := client.Compare{Key: c.GetKey()}
		switch condition := c.GetCondition().(type) {
		case *pb.Compare_Value:
			compare.If = client.IfValue(condition.Value)
		case *pb.Compare_Revision:
			compare.If = client.IfRevision(shard.Revision(condition.Revision))
		case *pb.Compare_Present:
			compare.If = client.IfAbsent()
			if condition.Present {
				compare.If = client.IfPresent()
			}
		default:
			return b, &shard.InvalidError{Field: fmt.Sprintf("compares[%d]", i), Reason: "has no condition: value, revision or present"}
		}
		b.Compares = append(b.Compares, compare)
	}
	if b.Then, err = toBatchOps("then", q.Then); err != nil {
		return b, err
	}
	b.Else, err = toBatchOps("otherwise", q.Otherwise)
	return b, err
}

// toBatchOps refuses a list that names a key twice. The service promises that gets see the state before the batch, and the client's
// gets see the writes before them in their list.
func toBatchOps(list string, operations []*pb.BatchOperation) ([]client.BatchOp, error) {
	ops := make([]client.BatchOp, len(operations))
	seen := make(map[string]bool, len(operations))
	for i, o := range operations {
		switch o := o.GetOperation().(type) {
		case *pb.BatchOperation_Put:
			ops[i] = client.PutOp(o.Put.GetKey(), o.Put.GetValue())
		case *pb.BatchOperation_Delete:
			ops[i] = client.DeleteOp(o.Delete)
		case *pb.BatchOperation_Get:
			ops[i] = client.GetOp(o.Get)
		default:
			return nil, &shard.InvalidError{Field: fmt.Sprintf("%s[%d]", list, i), Reason: "is no operation: put, delete or get"}
		}
		if seen[string(ops[i].Key)] {
			return nil, shard.InputBatch.Invalidf(`names key "%s" twice in one list`, client.FormatKey(ops[i].Key))
		}
		seen[string(ops[i].Key)] = true
	}
	return ops, nil
}
