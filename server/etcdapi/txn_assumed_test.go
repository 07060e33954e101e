package etcdapi

import (
	"context"
	"errors"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/internal/standby/standbypb"
	"github.com/kiloraft/kiloraft/server/internal/authn"
	"github.com/kiloraft/kiloraft/server/internal/rpc"
	"github.com/kiloraft/kiloraft/shard"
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

// call runs a transaction with a deadline, and holds no request back.
func (r *tripRig) call(q *pb.TxnRequest, timeout time.Duration) (*pb.TxnResponse, error) {
	ctx, cancel := context.WithTimeout(r.t.Context(), timeout)
	defer cancel()
	return r.s.Txn(&rpc.Call{Context: ctx, Method: &rpc.Method{}, Caller: authn.Trusted,
		Memory: r.budget.Connection(ctx).NewReservation()}, q)
}

func TestUntakenWriteMayNameAShardWithoutALeader(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		r, written := newTripRig(t, 2), tripKey(tripKeys-1)
		r.Cluster.Change(func() { r.Cluster.ShardOf(shard.UserKey(written)).Lead(0) })
		res, err := r.call(&pb.TxnRequest{
			Compare: []*pb.Compare{{Key: tripKey(0), Target: pb.Compare_MOD}},
			Success: []*pb.RequestOp{opOf(&pb.PutRequest{Key: written})},
		}, 5*time.Second)
		if err != nil || res.Succeeded {
			t.Errorf("%v, %v", res, err)
		}
	})
}

// The cluster has become a standby, and the node has not noticed that yet.
func TestSoleGetIsNotServedByAStandby(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		r := newTripRig(t, 1)
		r.s.standby.read = func(context.Context) (*standbypb.Record, error) {
			return &standbypb.Record{State: standbypb.State_FOLLOWING, Floor: tripKeys}, nil
		}
		r.Cluster.Change(func() {
			r.Cluster.Answer = func(_ shard.NodeID, q *shard.Request, c *shard.Command) (shard.Response, bool) {
				return shard.Response{ID: q.ID, Err: shard.ErrStandby}, c.Kind == shard.KindAllocate
			}
		})
		get := opOf(&pb.RangeRequest{Key: tripKey(0), Serializable: true})
		res, err := r.call(&pb.TxnRequest{Success: []*pb.RequestOp{get}}, 5*time.Second)
		if !errors.Is(err, shard.ErrStandby) {
			t.Errorf("%v, %v", res, err)
		}
	})
}

// The leader's answer says that the key is missing, so nothing remains to be read.
func TestDeleteOfAMissingKeyTakesOneCommand(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		r := newTripRig(t, 1)
		var kinds []shard.Kind
		r.Cluster.Change(func() {
			r.Cluster.Answer = func(_ shard.NodeID, q *shard.Request, c *shard.Command) (shard.Response, bool) {
				kinds = append(kinds, c.Kind)
				failed := shard.Result{Count: tripKeys, Results: make([]shard.Result, len(c.Else))}
				return shard.Response{ID: q.ID, Result: failed}, c.Kind == shard.KindBatch
			}
		})
		del := opOf(&pb.DeleteRangeRequest{Key: []byte("missing")})
		if _, trips, err := r.run(&pb.TxnRequest{Success: []*pb.RequestOp{del}}); err != nil || trips != 1 {
			t.Errorf("%d round trips, %v: %v", trips, kinds, err)
		}
	})
}
