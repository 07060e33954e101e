package kubernetes

import (
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
)

// GuardedPut returns the transaction by which kube-apiserver updates an object: it puts the key if its mod_revision is
// the given one, and gets it otherwise.
func GuardedPut(key, value []byte, modRevision int64) *pb.TxnRequest {
	return guarded(key, modRevision, putOp(key, value, 0))
}

func guarded(key []byte, modRevision int64, op *pb.RequestOp) *pb.TxnRequest {
	return &pb.TxnRequest{
		Compare: []*pb.Compare{{Key: key, Target: pb.Compare_MOD, TargetUnion: &pb.Compare_ModRevision{ModRevision: modRevision}}},
		Success: []*pb.RequestOp{op},
		Failure: []*pb.RequestOp{getOp(key)},
	}
}

func putOp(key, value []byte, lease int64) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: key, Value: value, Lease: lease}}}
}

func getOp(key []byte) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: key}}}
}

func deleteOp(key []byte) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: &pb.DeleteRangeRequest{Key: key}}}
}

// currentKeyValue returns what the get of a failed transaction has found, or nil.
func currentKeyValue(answer *pb.TxnResponse) *mvccpb.KeyValue {
	if len(answer.Responses) == 0 || len(answer.Responses[0].GetResponseRange().GetKvs()) == 0 {
		return nil
	}
	return answer.Responses[0].GetResponseRange().Kvs[0]
}
