package etcdapi

import (
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
)

// commitOf returns a transaction that requires n keys to exist, and writes each.
func commitOf(n int, write func(key []byte) *pb.RequestOp) *pb.TxnRequest {
	r := &pb.TxnRequest{}
	for i := range n {
		r.Compare = append(r.Compare, &pb.Compare{Key: tripKey(i), Target: pb.Compare_MOD, Result: pb.Compare_GREATER})
		r.Success = append(r.Success, write(tripKey(i)))
		r.Failure = append(r.Failure, opOf(&pb.RangeRequest{Key: tripKey(i)}))
	}
	return r
}

func putKey(key []byte) *pb.RequestOp    { return opOf(&pb.PutRequest{Key: key}) }
func deleteKey(key []byte) *pb.RequestOp { return opOf(&pb.DeleteRangeRequest{Key: key}) }

func TestCommitIsSentBeforeAnythingIsRead(t *testing.T) {
	for name, q := range map[string]*pb.TxnRequest{
		"one put":                  commitOf(1, putKey),
		"two puts":                 commitOf(2, putKey),
		"many puts":                commitOf(tripKeys, putKey),
		"deletes":                  commitOf(40, deleteKey),
		"deletes without compares": {Success: commitOf(40, deleteKey).Success},
	} {
		inBubble(t, func(t *testing.T) {
			r := newTripRig(t, 1)
			before := r.Cluster.Commands()
			res, _, err := r.run(q)
			if commands := r.Cluster.Commands() - before; err != nil || !res.Succeeded || commands != 1 {
				t.Errorf("%s: %d commands; %v", name, commands, err)
			}
		})
	}
}

// An older leader screens only a batch about one key.
func TestCommitReadsFirstBeforeVersion14(t *testing.T) {
	for keys, sendsFirst := range map[int]bool{1: true, 2: false} {
		inBubble(t, func(t *testing.T) {
			r := newTripRig(t, 1)
			const v = clusterversion.V13
			r.s.cfg.Gate = clusterversion.NewGate(clusterversion.State{Newest: v, Minimum: v, Active: v})
			if _, trips, err := r.run(commitOf(keys, putKey)); err != nil || (trips == 1) != sendsFirst {
				t.Errorf("%d keys: %d round trips; %v", keys, trips, err)
			}
		})
	}
}
