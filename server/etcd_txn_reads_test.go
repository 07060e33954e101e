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

	"github.com/kiloraft/kiloraft/test/kit/clustertest"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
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

// A follower learns of a write's commit only later, so it would send all these reads to the leader if it did not ask.
func TestFollowersServeReadsAtTheNewestRevision(t *testing.T) {
	cputest.Long(t)
	c, growth := startCounted(t)
	kvs := kvOfNodes(t, c)
	const rounds, followers = 20, 2
	for _, form := range []struct {
		name                   string
		ranges                 int // of a transaction; 0: a plain range
		serializable, manyKeys bool
	}{
		{"a serializable get", 0, true, false},
		{"a linearizable get", 0, false, false},
		{"a read of the STM", 1, true, false},
		{"a transaction of gets", 5, true, false},
		{"a transaction of a range", 1, true, true},
	} {
		served := growth("kiloraft_follower_reads_total", func() {
			for i := range rounds * len(kvs) {
				kv, want := kvs[i%len(kvs)], fmt.Sprint(i)
				revision := putThrough(t, kv, "k0", want)
				var ranges []*etcdpb.RangeRequest
				for j := range max(form.ranges, 1) {
					r := &etcdpb.RangeRequest{Key: fmt.Append(nil, "k", j), Revision: revision, Serializable: form.serializable}
					if form.manyKeys {
						r.RangeEnd = []byte("l")
					}
					ranges = append(ranges, r)
				}
				var got *etcdpb.RangeResponse
				var err error
				if form.ranges == 0 {
					got, err = kv.Range(t.Context(), ranges[0])
				} else if txn, txnErr := kv.Txn(t.Context(), txnOfRanges(ranges...)); txnErr == nil {
					got = txn.Responses[0].GetResponseRange()
				} else {
					err = txnErr
				}
				if len(got.GetKvs()) != 1 || string(got.Kvs[0].Value) != want {
					t.Fatalf("%s: %v, %v", form.name, got, err)
				}
			}
		})
		// On a busy machine a closed revision may be late, and then the leader serves the read.
		if reads := rounds * followers * max(form.ranges, 1); served < float64(reads)/2 {
			t.Errorf("%s: followers have served %v of their %d reads", form.name, served, reads)
		}
	}
}
