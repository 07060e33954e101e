package etcdapi

// Libraries for optimistic transactions read with transactions, too. The STM of etcd's client sends one for each get,
// and all but the first are serializable and name a revision. Such reads take the same short ways as ranges
// (kv_revision.go). Unlike in etcd, a transaction that reads the latest state is linearizable, whatever its ranges say.

import (
	"context"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kiloraft/kiloraft/client"
)

// soleGet returns the range of a transaction that only gets the latest value of one key, or nil.
func soleGet(r *pb.TxnRequest) *pb.RangeRequest {
	if len(r.Compare) > 0 || len(r.Success) != 1 {
		return nil
	}
	if get := r.Success[0].GetRequestRange(); get != nil && get.Revision <= 0 && len(get.RangeEnd) == 0 {
		return get
	}
	return nil
}

// runSoleGet lets the key's leader ask for the newest revision, if that saves a round trip.
func (s *kvService) runSoleGet(ctx context.Context, r *pb.RangeRequest) (*pb.TxnResponse, error) {
	plain := &pb.RangeRequest{KeysOnly: !readsValues(r)} // even if r is serializable
	v, revision, err := s.linearizableView(ctx, plain, spanOf(r.Key, nil))
	if err != nil {
		return nil, err
	}
	response, err := v.readRange(ctx, r)
	if err != nil {
		return nil, err
	}
	response.Header = s.header(revision)
	op := &pb.ResponseOp{Response: &pb.ResponseOp_ResponseRange{ResponseRange: response}}
	return &pb.TxnResponse{Header: response.Header, Succeeded: true, Responses: []*pb.ResponseOp{op}}, nil
}

// revisionsForTxn returns the revisions for a plan at the newest one. Compacted may be 0 if no range names a revision.
func (s *kvService) revisionsForTxn(ctx context.Context, r *pb.TxnRequest) (client.Revisions, error) {
	key := firstKey(r)
	if key == nil {
		return s.askRevisions(ctx)
	}
	if !namesRevision(r) {
		return s.newestRevisions(ctx, spanOf(key, nil))
	}
	known, ok := s.knownRevisions(key)
	mustAsk := func(op *pb.RequestOp) bool {
		get := op.GetRequestRange()
		return !get.GetSerializable() || get.Revision <= 0 || client.Revision(get.Revision) > known.Newest
	}
	if !ok || len(r.Compare) > 0 || slices.ContainsFunc(r.Success, mustAsk) {
		return s.askRevisions(ctx)
	}
	return known, nil
}

// firstKey returns the key of the first compare, or else that of the first operation if it is a range or a delete.
func firstKey(r *pb.TxnRequest) []byte {
	switch {
	case len(r.Compare) > 0:
		return r.Compare[0].Key
	case len(r.Success) == 0:
		return nil
	case r.Success[0].GetRequestRange() != nil:
		return r.Success[0].GetRequestRange().Key
	}
	return r.Success[0].GetRequestDeleteRange().GetKey()
}

// namesRevision reports whether a range in any branch of r does. r may be nil.
func namesRevision(r *pb.TxnRequest) bool {
	names := func(op *pb.RequestOp) bool {
		return op.GetRequestRange().GetRevision() > 0 || namesRevision(op.GetRequestTxn())
	}
	return slices.ContainsFunc(r.GetSuccess(), names) || slices.ContainsFunc(r.GetFailure(), names)
}
