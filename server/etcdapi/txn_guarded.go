package etcdapi

// Kubernetes writes with transactions about one key: if its compares hold, put or delete the key; otherwise perhaps get it. Such a
// transaction is a guarded write of the store (shard.Command.GuardedKey), so it is sent as it is, in one round trip. If a compare
// fails, the shard's leader takes no revision, and returns the key at the newest one. That is all that a plan would read.
// The delete of one key is a guarded write even without compares, because it has to find the key.

import (
	"bytes"
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/shard"
)

// guardedWrite returns the write of a valid transaction that is a guarded write. Before cluster version 4 there is none, because
// an older leader gives a revision to a compare that fails.
func (s *kvService) guardedWrite(r *pb.TxnRequest) (write client.BatchOp, ok bool) {
	if len(r.Success) != 1 || s.cfg.Gate == nil || !s.cfg.Gate.IsActive(clusterversion.V4) {
		return write, false
	}
	switch put, del := r.Success[0].GetRequestPut(), r.Success[0].GetRequestDeleteRange(); {
	case put != nil && len(r.Compare) > 0 && !put.PrevKv && !put.IgnoreValue && !put.IgnoreLease && put.Lease >= 0:
		write = client.BatchOp{Kind: shard.KindPut, Key: put.Key, Value: put.Value, Lease: client.LeaseID(put.Lease)}
	case del != nil && !del.PrevKv && len(del.RangeEnd) == 0:
		write = client.DeleteOp(del.Key)
	default:
		return write, false
	}
	for _, c := range r.Compare {
		if len(c.RangeEnd) > 0 || !bytes.Equal(c.Key, write.Key) {
			return write, false
		}
	}
	for _, op := range r.Failure {
		if get := op.GetRequestRange(); get == nil || len(get.RangeEnd) > 0 || get.Revision > 0 || !bytes.Equal(get.Key, write.Key) {
			return write, false
		}
	}
	return write, len(write.Key) <= client.KeyBytesMax
}

// runGuarded carries out a guarded write. After errPlanAgain nothing is written, and the transaction needs a plan.
func (s *kvService) runGuarded(ctx context.Context, r *pb.TxnRequest, write client.BatchOp) (*pb.TxnResponse, error) {
	batch := client.BatchRequest{Then: []client.BatchOp{write}, Else: []client.BatchOp{client.GetOp(write.Key)}}
	for _, c := range r.Compare {
		batch.Compares = append(batch.Compares, client.Compare{Key: write.Key, If: client.If(predicateOf(c))})
	}
	if write.Kind == shard.KindDelete { // in etcd the delete of a missing key takes no revision
		batch.Compares = append(batch.Compares, client.Compare{Key: write.Key, If: client.IfPresent()})
	}
	res, err := s.sendBatch(ctx, batch)
	switch {
	case shard.RefusedInput(err) != shard.NoInput: // only a plan knows whether the branch with that input is taken
		return nil, errPlanAgain
	case err != nil:
		return nil, err
	case res.Held:
		return guardedResponse(s.header(res.Revision), write), nil
	case res.FailedAt == 0:
		return nil, errPlanAgain
	}
	t := txn{mode: atNewest, view: kvView{s: s, at: res.FailedAt}, header: s.header(0)}
	defer t.view.close(ctx)
	t.view.remember(res.Results[0].KeyValue)
	response, err := t.plan(ctx, r) // reads only what the view remembers, and changes no key
	if err != nil {
		return nil, err
	}
	return response, t.answer(ctx, res.FailedAt)
}

func guardedResponse(header *pb.ResponseHeader, write client.BatchOp) *pb.TxnResponse {
	op := &pb.ResponseOp{}
	if write.Kind == shard.KindPut {
		op.Response = &pb.ResponseOp_ResponsePut{ResponsePut: &pb.PutResponse{Header: header}}
	} else {
		op.Response = &pb.ResponseOp_ResponseDeleteRange{ResponseDeleteRange: &pb.DeleteRangeResponse{Header: header, Deleted: 1}}
	}
	return &pb.TxnResponse{Header: header, Succeeded: true, Responses: []*pb.ResponseOp{op}}
}
