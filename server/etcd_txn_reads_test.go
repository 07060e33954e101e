package server_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"

	"github.com/kiloraft/kiloraft/internal/testkit/clustertest"
	"github.com/kiloraft/kiloraft/internal/testkit/cputest"
)

func txnOfRanges(ranges ...*etcdpb.RangeRequest) *etcdpb.TxnRequest {
	r := &etcdpb.TxnRequest{}
	for _, get := range ranges {
		r.Success = append(r.Success, &etcdpb.RequestOp{Request: &etcdpb.RequestOp_RequestRange{RequestRange: get}})
	}
	return r
}

// readAt reads a key at a revision with the serializable option, alone and in a transaction. Both must agree.
func readAt(ctx context.Context, kv etcdpb.KVClient, key string, revision int64) (value string, err error) {
	get := &etcdpb.RangeRequest{Key: []byte(key), Revision: revision, Serializable: true}
	alone, err := kv.Range(ctx, get, grpc.WaitForReady(true))
	txn, txnErr := kv.Txn(ctx, txnOfRanges(get, get))
	switch {
	case err != nil && errors.Is(txnErr, err):
		return "", err
	case err != nil || txnErr != nil:
		return "", fmt.Errorf("alone: %v; in a transaction: %v", err, txnErr)
	}
	second := txn.Responses[1].GetResponseRange()
	if len(alone.Kvs) != 1 || len(second.Kvs) != 1 || second.Kvs[0].ModRevision != alone.Kvs[0].ModRevision ||
		min(alone.Header.Revision, txn.Header.Revision) < revision {
		return "", fmt.Errorf("alone: %v; in a transaction: %v", alone, txn)
	}
	return string(alone.Kvs[0].Value), nil
}

func putThrough(t *testing.T, kv etcdpb.KVClient, key, value string) int64 {
	t.Helper()
	put, err := kv.Put(t.Context(), &etcdpb.PutRequest{Key: []byte(key), Value: []byte(value)})
	if err != nil {
		t.Fatal(err)
	}
	return put.Header.Revision
}

// A revision that one node has returned is in the past on all others, and a compaction reaches them all.
func TestSerializableReadsAtRevisionsOfOtherNodes(t *testing.T) {
	cputest.Long(t)
	c := clustertest.Start(t, clustertest.Config{Nodes: 3, Shards: 4})
	kvs := kvOfNodes(t, c)
	var last int64
	for i := range 60 {
		key, want := string([]byte{byte(i*67 + 1)}), fmt.Sprint(i)
		last = putThrough(t, kvs[i%3], key, want)
		if got, err := readAt(t.Context(), kvs[(i+1)%3], key, last); err != nil || got != want {
			t.Fatalf("read %d: %q, %v", i, got, err)
		}
	}
	for i, kv := range kvs {
		old := putThrough(t, kv, "k", "old")
		last = putThrough(t, kv, "k", "new")
		if _, err := kv.Compact(t.Context(), &etcdpb.CompactionRequest{Revision: last}); err != nil {
			t.Fatal(err)
		}
		if _, err := readAt(t.Context(), kv, "k", old); !errors.Is(err, rpctypes.ErrGRPCCompacted) {
			t.Errorf("node %d has acknowledged the compaction: %v", i, err)
		}
		clustertest.Eventually(t, "the next node hears of the compaction", func() error {
			got, err := readAt(t.Context(), kvs[(i+1)%3], "k", old)
			if err == nil && got != "old" {
				t.Errorf("a compacted revision has %q", got)
			}
			if !errors.Is(err, rpctypes.ErrGRPCCompacted) {
				return fmt.Errorf("%q, %v", got, err)
			}
			return nil
		})
	}
	c.StopNode(2)
	c.StartNode(2)
	if _, err := readAt(t.Context(), kvs[2], "k", last-1); !errors.Is(err, rpctypes.ErrGRPCCompacted) {
		t.Errorf("after a restart: %v", err)
	}
}

// Without a quorum nobody could answer a question. A transaction that reads the latest state still needs one.
func TestSerializableReadsAtARevisionAskNobody(t *testing.T) {
	cputest.Long(t)
	c := clustertest.Start(t, clustertest.Config{Nodes: 3})
	kv := kvOfNodes(t, c)[0]
	old := putThrough(t, kv, "k", "old")
	putThrough(t, kv, "k", "new")
	time.Sleep(2 * time.Second) // the node's replica applies the puts, and the node hears from the oracle
	c.StopNode(1)
	c.StopNode(2)
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
	defer cancel()
	if got, err := readAt(ctx, kv, "k", old); err != nil || got != "old" {
		t.Errorf("%q, %v", got, err)
	}
	latest := &etcdpb.RangeRequest{Key: []byte("k"), Serializable: true}
	for _, r := range []*etcdpb.TxnRequest{txnOfRanges(latest), txnOfRanges(latest, latest)} {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		if got, err := kv.Txn(ctx, r); err == nil {
			t.Errorf("%v is served without a quorum: %v", r, got)
		}
		cancel()
	}
}
