package server

import (
	"errors"
	"fmt"
	"testing"

	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	"github.com/kiloraft/kiloraft/etcd/member"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// startForLongTxns starts a node with memory for long transactions.
func startForLongTxns(t testing.TB, shards int) *grpc.ClientConn {
	return startServerWith(t, shards, func(c *Config) { c.MemoryBytes = 256 << 20 })
}

// overKeys returns an element for each of n keys, which are out of order and spread over all shards.
func overKeys[T any](n int, element func(key []byte) T) []T {
	list := make([]T, n)
	for i := range list {
		list[i] = element(fmt.Appendf([]byte{byte(i * 37)}, "/%05d", i))
	}
	return list
}

func putRequestOp(r *etcdpb.PutRequest) *etcdpb.RequestOp {
	return &etcdpb.RequestOp{Request: &etcdpb.RequestOp_RequestPut{RequestPut: r}}
}

func deleteRequestOp(r *etcdpb.DeleteRangeRequest) *etcdpb.RequestOp {
	return &etcdpb.RequestOp{Request: &etcdpb.RequestOp_RequestDeleteRange{RequestDeleteRange: r}}
}

func rangeRequestOp(r *etcdpb.RangeRequest) *etcdpb.RequestOp {
	return &etcdpb.RequestOp{Request: &etcdpb.RequestOp_RequestRange{RequestRange: r}}
}

func putOfKey(key []byte) *etcdpb.RequestOp {
	return putRequestOp(&etcdpb.PutRequest{Key: key, Value: key})
}
func getOfKey(key []byte) *etcdpb.RequestOp { return rangeRequestOp(&etcdpb.RangeRequest{Key: key}) }

func deleteOfKey(key []byte) *etcdpb.RequestOp {
	return deleteRequestOp(&etcdpb.DeleteRangeRequest{Key: key})
}

func keyExists(key []byte) *etcdpb.Compare {
	return &etcdpb.Compare{Key: key, Target: etcdpb.Compare_MOD, Result: etcdpb.Compare_GREATER,
		TargetUnion: &etcdpb.Compare_ModRevision{}}
}

// longTxn is a transaction that succeeds if its keys exist.
type longTxn struct {
	name          string
	compares      []*etcdpb.Compare
	success       []*etcdpb.RequestOp
	puts, deletes int
}

func longTxns(n int) []longTxn {
	end := func(key []byte) []byte { return fmt.Appendf(nil, "%s~", key) }
	rangeExists := func(key []byte) *etcdpb.Compare {
		c := keyExists(key)
		c.RangeEnd = end(key)
		return c
	}
	touch := func(key []byte) *etcdpb.RequestOp {
		return putRequestOp(&etcdpb.PutRequest{Key: key, IgnoreValue: true, IgnoreLease: true, PrevKv: true})
	}
	deleteRange := func(key []byte) *etcdpb.RequestOp {
		return deleteRequestOp(&etcdpb.DeleteRangeRequest{Key: key, RangeEnd: end(key)})
	}
	nested := func(key []byte) *etcdpb.RequestOp {
		inner := &etcdpb.TxnRequest{Compare: []*etcdpb.Compare{keyExists(key)}, Success: []*etcdpb.RequestOp{putOfKey(key)}}
		return &etcdpb.RequestOp{Request: &etcdpb.RequestOp_RequestTxn{RequestTxn: inner}}
	}
	exist, puts := overKeys(n, keyExists), overKeys(n, putOfKey)
	return []longTxn{
		{"puts", nil, puts, n, 0},
		{"guarded puts", exist, puts, n, 0},
		{"puts that keep value and lease", exist, overKeys(n, touch), n, 0},
		{"puts and gets", nil, append(overKeys(n/2, putOfKey), overKeys(n/2, getOfKey)...), n / 2, 0},
		{"compared ranges", overKeys(n, rangeExists), puts, n, 0},
		{"nested", nil, overKeys(n-1, nested), n - 1, 0},
		{"one guarded delete", exist, overKeys(1, deleteOfKey), 0, 1},
		{"deletes", nil, overKeys(n, deleteOfKey), 0, n},
		{"deleted ranges", nil, overKeys(n, deleteRange), 0, n},
	}
}

func TestLongTxnsReachAWatchWhole(t *testing.T) {
	cputest.Long(t)
	const n = member.TxnOpsMax
	for _, shards := range []int{1, 100} {
		conn, ctx := startForLongTxns(t, shards), t.Context()
		kv := etcdpb.NewKVClient(conn)
		watch := etcdClient(t, addressOf(conn)).Watch(ctx, "", clientv3.WithPrefix(), clientv3.WithCreatedNotify())
		<-watch
		run := func(txn longTxn) {
			request := &etcdpb.TxnRequest{Compare: txn.compares, Success: txn.success, Failure: overKeys(n, getOfKey)}
			if txn.name == "nested" { // a nested list has what the longest one around it leaves
				request.Failure = nil
			}
			res, err := kv.Txn(ctx, request)
			if err != nil || !res.Succeeded || len(res.Responses) != len(txn.success) {
				t.Fatalf("%s in %d shards: %d responses, %v", txn.name, shards, len(res.GetResponses()), err)
			}
			deleted, events := 0, map[mvccpb.Event_EventType]int{}
			for _, r := range res.Responses {
				deleted += int(r.GetResponseDeleteRange().GetDeleted())
				if get := r.GetResponseRange(); get != nil && get.Kvs[0].ModRevision != res.Header.Revision {
					t.Fatalf("a get misses the put before it: %v", get)
				}
			}
			for _, e := range (<-watch).Events {
				if e.Kv.ModRevision == res.Header.Revision {
					events[e.Type]++
				}
			}
			if deleted != txn.deletes || events[mvccpb.DELETE] != txn.deletes || events[mvccpb.PUT] != txn.puts {
				t.Fatalf("%s in %d shards: %d keys deleted, events %v", txn.name, shards, deleted, events)
			}
		}
		txns := longTxns(n)
		for _, txn := range txns {
			run(txn)
			if txn.deletes > 0 {
				run(txns[0])
			}
		}
		all := deleteRequestOp(&etcdpb.DeleteRangeRequest{Key: []byte{128}, RangeEnd: []byte{0}})
		run(longTxn{"deletes beside a large one", nil, append(overKeys(n-1, deleteOfKey), all), 0, n - 1})
	}
}

func TestRefusedLongTxnsWriteNothing(t *testing.T) {
	const n = member.TxnOpsMax
	kv, ctx, puts := etcdpb.NewKVClient(startForLongTxns(t, 2)), t.Context(), overKeys(n+1, putOfKey)
	for name, test := range map[string]struct {
		request *etcdpb.TxnRequest
		want    error
	}{
		"compares":    {&etcdpb.TxnRequest{Compare: overKeys(n+1, keyExists), Failure: puts[:1]}, rpctypes.ErrGRPCTooManyOps},
		"success":     {&etcdpb.TxnRequest{Success: puts}, rpctypes.ErrGRPCTooManyOps},
		"failure":     {&etcdpb.TxnRequest{Success: puts[:1], Failure: puts}, rpctypes.ErrGRPCTooManyOps},
		"a key twice": {&etcdpb.TxnRequest{Success: append(puts[2:], puts[n/2])}, rpctypes.ErrGRPCDuplicateKey},
	} {
		if _, err := kv.Txn(ctx, test.request); !errors.Is(err, test.want) {
			t.Errorf("%s: %v, want %v", name, err, test.want)
		}
	}
	if res := succeed(kv.Range(ctx, &etcdpb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}})); res.Count != 0 {
		t.Errorf("%d keys were written", res.Count)
	}
}

func TestComparedValuesMayExceedABatch(t *testing.T) {
	cputest.Long(t)
	const n = 100
	kv, ctx := etcdpb.NewKVClient(startForLongTxns(t, 2)), t.Context()
	succeed(kv.Txn(ctx, &etcdpb.TxnRequest{Success: overKeys(n, func(key []byte) *etcdpb.RequestOp {
		return putRequestOp(&etcdpb.PutRequest{Key: key, Value: make([]byte, shard.PageBytesMax/n+1)})
	})}))
	res, err := kv.Txn(ctx, &etcdpb.TxnRequest{Compare: overKeys(n, keyExists), Success: overKeys(n, putOfKey)})
	if !res.GetSucceeded() {
		t.Errorf("the compares do not hold: %v", err)
	}
}

// The time and the bytes for each key should be about the same at both lengths.
func BenchmarkLongTxn(b *testing.B) {
	for _, shards := range []int{1, 100} {
		for shape := range longTxns(1) {
			for _, n := range []int{1000, 10_000} {
				txn := longTxns(n)[shape]
				b.Run(fmt.Sprintf("shards=%d/%s/keys=%d", shards, txn.name, n), func(b *testing.B) {
					kv, ctx := etcdpb.NewKVClient(startForLongTxns(b, shards)), b.Context()
					countAll := &etcdpb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}, CountOnly: true}
					b.ReportAllocs()
					for b.Loop() {
						b.StopTimer()
						succeed(kv.Txn(ctx, &etcdpb.TxnRequest{Success: overKeys(n, putOfKey)}))
						succeed(kv.Range(ctx, countAll))
						b.StartTimer()
						succeed(kv.Txn(ctx, &etcdpb.TxnRequest{Compare: txn.compares, Success: txn.success}))
						succeed(kv.Range(ctx, countAll)) // waits until all shards have written
					}
					b.ReportMetric(float64(b.Elapsed())/float64(b.N*n), "ns/key")
				})
			}
		}
	}
}
