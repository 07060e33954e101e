package etcdapi

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/router/routertest"
	"github.com/kiloraft/kiloraft/rpc"
	"github.com/kiloraft/kiloraft/rpc/admission"
	"github.com/kiloraft/kiloraft/rpc/authn"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// serviceWithKeys returns a service for a cluster with keys from "k0000" on, and a call that may hold 3 MiB.
func serviceWithKeys(t *testing.T, cluster *routertest.Cluster, keys, valueBytes int) (*kvService, *rpc.Call) {
	for i := range keys {
		cluster.Apply(&shard.Command{Kind: shard.KindPut, Key: shard.UserKey(fmt.Appendf(nil, "k%04d", i)), Value: make([]byte, valueBytes)})
	}
	c, err := client.Open(t.Context(), client.Options{Endpoints: []string{cluster.AddressOf(1)}, Dialer: &routertest.Direct{Cluster: cluster}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	s := newKVService(New(nodeConfigIn(t, cluster, c)))
	for pacer := range s.pacers {
		s.pacers[pacer] = &notingPacer{}
	}
	s.answerBytesMax = 3 << 20
	budget := admission.NewBudget(1<<20).WithSlot(3<<20, noMoreMemory)
	return s, &rpc.Call{Context: t.Context(), Method: &rpc.Method{}, Caller: authn.Trusted, Memory: budget.Connection(t.Context()).NewReservation()}
}

func deleteOp(start, end string) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: &pb.DeleteRangeRequest{Key: []byte(start), RangeEnd: []byte(end), PrevKv: true}}}
}

func TestDeleteWhosePreviousValuesExceedTheBudget(t *testing.T) {
	cluster := routertest.NewCluster(1, 1, 1)
	s, ctx := serviceWithKeys(t, cluster, 400, 10<<10)
	_, err := s.DeleteRange(ctx, deleteOp("k", "l").GetRequestDeleteRange())
	if status.Code(err) != codes.ResourceExhausted || !strings.Contains(err.Error(), "prev_kv") {
		t.Errorf("the refusal: %v", err)
	}
	if _, found := cluster.Value(shard.UserKey([]byte("k0000"))); !found {
		t.Fatal("the keys are deleted")
	}
	// A key counts once, however many operations delete it.
	same := deleteOp("k", "k0060")
	res, err := s.Txn(ctx, &pb.TxnRequest{Success: []*pb.RequestOp{same, same, same, same}})
	if err != nil || len(res.Responses[0].GetResponseDeleteRange().PrevKvs) != 60 {
		t.Errorf("a delete that fits: %v", err)
	}
}

func TestDeleteNamesTheShardWithoutALeader(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	all := &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: &pb.DeleteRangeRequest{Key: []byte("k"), RangeEnd: []byte{0}}}}
	put := &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte("a")}}}
	many := append(deletes("", false).build(20, true).Success, all)
	for name, list := range map[string][]*pb.RequestOp{"alone": {all}, "after a put": {put, all}, "of many": many} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			cluster := routertest.NewCluster(1, 3, 2)
			s, c := serviceWithKeys(t, cluster, 1, 1)
			last := cluster.ShardOf(shard.UserKey([]byte{0xff}))
			cluster.Change(func() {
				cluster.Answer = func(_ shard.NodeID, q *shard.Request, cmd *shard.Command) (shard.Response, bool) {
					return shard.Response{Err: &shard.NotLeaderError{Shard: last.Descriptor.ID}}, q.Target.Shard == last.Descriptor.ID || cmd.Kind.IsWrite()
				}
			})
			ctx, cancel := context.WithTimeout(c, 2*time.Second)
			defer cancel()
			_, err := s.Txn(ctx, &pb.TxnRequest{Success: list})
			if err = statusOf(c, err); status.Code(err) != codes.Unavailable || !strings.Contains(err.Error(), "nothing was deleted") ||
				!strings.Contains(err.Error(), fmt.Sprint("shard ", last.Descriptor.ID)) {
				t.Error(err)
			}
		})
	}
}
