package etcdapi

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kiloraft/kiloraft/api/standbypb"
	"github.com/kiloraft/kiloraft/rpc"
	"github.com/kiloraft/kiloraft/rpc/authn"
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
		before := r.Cluster.Commands()
		res, _, err := r.run(&pb.TxnRequest{Success: []*pb.RequestOp{deleteKey([]byte("missing"))}})
		if commands := r.Cluster.Commands() - before; err != nil || !res.Succeeded || commands != 1 {
			t.Errorf("%d commands: %v, %v", commands, res, err)
		}
	})
}

// noteValueReads records the keys whose values are asked for from now on, by a get or by a batch whose guard fails.
func (r *tripRig) noteValueReads() *[]string {
	keys := new([]string)
	r.Cluster.Change(func() {
		r.Cluster.Answer = func(_ shard.NodeID, _ *shard.Request, c *shard.Command) (shard.Response, bool) {
			if c.Kind == shard.KindGet && !c.KeysOnly {
				*keys = append(*keys, string(c.Key[1:]))
			}
			for _, op := range c.Else {
				*keys = append(*keys, string(op.Key[1:]))
			}
			return shard.Response{}, false
		}
	})
	return keys
}

func TestFailedGuardReadsOnlyTheValuesThatAreAskedFor(t *testing.T) {
	a, b, missing := tripKey(0), tripKey(1), []byte("k0000/missing")
	exists := []*pb.Compare{{Key: a, Target: pb.Compare_MOD, Result: pb.Compare_GREATER}}
	isNew := []*pb.Compare{{Key: a, Target: pb.Compare_MOD}}
	ops := func(list ...*pb.RequestOp) []*pb.RequestOp { return list }
	get, getKey := opOf(&pb.RangeRequest{Key: a}), opOf(&pb.RangeRequest{Key: a, KeysOnly: true})
	count, swap := opOf(&pb.RangeRequest{Key: a, CountOnly: true}), opOf(&pb.PutRequest{Key: a, PrevKv: true})
	for name, c := range map[string]struct {
		compares         []*pb.Compare
		success, failure []*pb.RequestOp
		succeeds         bool
		trips            int
		values           []string
	}{
		"no failure branch":   {isNew, ops(putKey(a)), nil, false, 1, nil},
		"get":                 {isNew, ops(putKey(a)), ops(get), false, 1, []string{string(a)}},
		"get of the key only": {isNew, ops(putKey(a)), ops(getKey), false, 2, nil},
		"count":               {isNew, ops(putKey(a)), ops(count), false, 2, nil},
		"untaken prev_kv":     {isNew, ops(swap), ops(getKey), false, 2, nil},
		"untaken delete":      {isNew, ops(deleteKey(b)), nil, false, 2, nil},
		"delete of nothing":   {exists, ops(deleteKey(missing)), nil, true, 2, nil},
		"delete of another":   {nil, ops(deleteKey(missing), deleteKey(b)), nil, true, 3, nil},
	} {
		inBubble(t, func(t *testing.T) {
			r := newTripRig(t, 1)
			values := r.noteValueReads()
			res, trips, err := r.run(&pb.TxnRequest{Compare: c.compares, Success: c.success, Failure: c.failure})
			if err != nil || res.Succeeded != c.succeeds || trips != c.trips || !slices.Equal(*values, c.values) {
				t.Fatalf("%s: %d round trips, and the values of %q: %v, %v", name, trips, *values, res, err)
			}
			if !c.succeeds {
				r.checkGets(&pb.TxnRequest{Success: c.failure}, res)
			}
		})
	}
}

func TestCommitAcrossShardsIsSentFirstIfItCanBeScreened(t *testing.T) {
	for _, screened := range []bool{true, false} {
		inBubble(t, func(t *testing.T) {
			r, q := newTripRig(t, 2), commitOf(tripKeys, putKey)
			q.Compare, q.Success, q.Failure = q.Compare[198:202], q.Success[198:202], q.Failure[198:202]
			if !screened {
				r.Cluster.Change(func() { // the first shard's leader has no replica of the second
					first, second := r.Cluster.Shards()[1], r.Cluster.Shards()[2]
					follows := func(m shard.Replica) bool { return m.ID != second.Leader }
					i := slices.IndexFunc(second.Descriptor.Replicas, follows)
					first.Lead(second.Descriptor.Replicas[i].ID)
					second.Descriptor.Replicas = slices.Delete(second.Descriptor.Replicas, i, i+1)
				})
			}
			values := r.noteValueReads()
			if res, trips, err := r.run(q); err != nil || !res.Succeeded || (trips == 1) != screened {
				t.Errorf("screened: %t; %d round trips: %v, %v", screened, trips, res, err)
			}
			if screened && len(*values) > 0 {
				t.Errorf("each prepare reads the values of %q, although all guards hold", *values)
			}
		})
	}
}
