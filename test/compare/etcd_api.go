package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync/atomic"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/kiloraft/kiloraft/bench"
	"github.com/kiloraft/kiloraft/bench/kubernetes"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/internal/words"
)

const (
	// The parts delete and merge fill and delete the range [rangeStart, rangeEnd). Keys with otherPrefix follow it, in its last shard.
	rangeStart, rangeEnd = "/range/", "/range0"
	otherPrefix          = "other/"

	// rangeBatchKeys is below etcd's limit of 128 operations in a transaction.
	rangeBatchKeys   = 100
	rangeFillClients = 16
)

// rangeKey returns the i-th key of the range.
func rangeKey(i int) []byte {
	return fmt.Appendf(nil, "%s%0*d", rangeStart, fillKeyBytes-len(rangeStart), i)
}

// etcdAPI calls a store through etcd's API, at one node after the other. It is safe for concurrent use.
type etcdAPI struct {
	bench.Client // nil: the workload put needs only Put
	conns        []*grpc.ClientConn
	calls        atomic.Uint64
}

func dialEtcdAPI(c *cluster) (*etcdAPI, error) { return dialEndpoints(c.endpoints()) }

func dialEndpoints(addresses []string) (*etcdAPI, error) {
	e := &etcdAPI{}
	for _, address := range addresses {
		conn, err := kubernetes.Dial(address, insecure.NewCredentials())
		if err != nil {
			e.close()
			return nil, err
		}
		e.conns = append(e.conns, conn)
	}
	return e, nil
}

func (e *etcdAPI) close() {
	for _, conn := range e.conns {
		_ = conn.Close()
	}
}

func (e *etcdAPI) conn() *grpc.ClientConn { return e.conns[e.calls.Add(1)%uint64(len(e.conns))] }

func (e *etcdAPI) kv() pb.KVClient { return pb.NewKVClient(e.conn()) }

func (e *etcdAPI) Put(ctx context.Context, key, value []byte, _ ...client.CallOption) (client.Revision, error) {
	answer, err := e.kv().Put(ctx, &pb.PutRequest{Key: key, Value: value})
	return client.Revision(answer.GetHeader().GetRevision()), err
}

// rangeFill is the content of the range.
type rangeFill struct {
	keys       int
	stride     int // between the numbers of two keys
	valueBytes int
	lease      int64 // 0: none
}

func (f rangeFill) String() string {
	return fmt.Sprintf("%s keys of %s B", words.Count(f.keys), words.Count(f.valueBytes))
}

// txn returns the transaction that writes a batch of rangeBatchKeys keys.
func (f rangeFill) txn(batch int) *pb.TxnRequest {
	txn := &pb.TxnRequest{}
	for i := batch * rangeBatchKeys; i < min((batch+1)*rangeBatchKeys, f.keys); i++ {
		put := &pb.PutRequest{Key: rangeKey(i * f.stride), Value: kubernetes.Content(rand.Uint64(), f.valueBytes),
			Lease: f.lease}
		txn.Success = append(txn.Success, &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: put}})
	}
	return txn
}

// fill writes transactions of neighbouring keys in a random order. The values are text, which compresses as Kubernetes' objects do.
func (e *etcdAPI) fill(ctx context.Context, f rangeFill) error {
	group, groupCtx := errgroup.WithContext(ctx)
	group.SetLimit(rangeFillClients)
	for _, batch := range rand.Perm((f.keys + rangeBatchKeys - 1) / rangeBatchKeys) {
		if groupCtx.Err() != nil {
			break
		}
		group.Go(func() error {
			if _, err := e.kv().Txn(groupCtx, f.txn(batch)); err != nil {
				return fmt.Errorf("filling: %w", err)
			}
			return nil
		})
	}
	return errors.Join(group.Wait(), ctx.Err())
}

// deleteRange deletes the range, and checks the count of the answer.
func (e *etcdAPI) deleteRange(ctx context.Context, keys int) error {
	answer, err := e.kv().DeleteRange(ctx, &pb.DeleteRangeRequest{Key: []byte(rangeStart), RangeEnd: []byte(rangeEnd)})
	if err == nil && answer.Deleted != int64(keys) {
		err = fmt.Errorf("%d keys were deleted, and %d were written", answer.Deleted, keys)
	}
	return err
}

func (e *etcdAPI) expectEmptyRange(ctx context.Context) error {
	answer, err := e.kv().Range(ctx, &pb.RangeRequest{Key: []byte(rangeStart), RangeEnd: []byte(rangeEnd), CountOnly: true})
	if err == nil && answer.Count != 0 {
		err = fmt.Errorf("%d keys are left", answer.Count)
	}
	return err
}
