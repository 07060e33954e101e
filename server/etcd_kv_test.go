package server

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kiloraft/kiloraft/client"
)

// putSpreadKeys puts n keys, spread evenly over all shards. It returns them in order, and the last revision.
func putSpreadKeys(t *testing.T, c *clientv3.Client, n int, value string) (keys []string, revision int64) {
	t.Helper()
	var puts []clientv3.Op
	for i := range n {
		keys = append(keys, fmt.Sprintf("%s%05d", []byte{byte(i * 256 / n)}, i))
		puts = append(puts, clientv3.OpPut(keys[i], value))
	}
	for some := range slices.Chunk(puts, 50) {
		r, err := c.Txn(t.Context()).Then(some...).Commit()
		if err != nil {
			t.Fatal(err)
		}
		revision = r.Header.Revision
	}
	return keys, revision
}

func TestEtcdRangesOfManyPages(t *testing.T) {
	const n = 1200
	c, ctx := startEtcd(t, 4), t.Context()
	keys, revision := putSpreadKeys(t, c, n, strings.Repeat("v", 4<<10))

	// More than a batch can read, after a write.
	x, err := c.Txn(ctx).Then(clientv3.OpDelete(keys[700]), clientv3.OpGet("", clientv3.WithPrefix())).Commit()
	if err != nil || len(x.Responses[1].GetResponseRange().Kvs) != n-1 {
		t.Fatalf("a large range in a transaction: %v", err)
	}
	// Pages in a row, pages that another node has served in between, and a page that is repeated.
	for _, last := range []int{0, 100, 500, 500, 200, 1099} {
		r, err := c.Get(ctx, keys[last]+"\x00", clientv3.WithFromKey(), clientv3.WithLimit(100), clientv3.WithRev(revision))
		if err != nil {
			t.Fatal(err)
		}
		if want := int64(n - 1 - last); r.Count != want || r.More != (want > 100) || len(r.Kvs) != 100 || string(r.Kvs[99].Key) != keys[last+100] {
			t.Errorf("after key %d: %d keys, count %d, more %t", last, len(r.Kvs), r.Count, r.More)
		}
	}
	r, err := c.Get(ctx, "", clientv3.WithPrefix(), clientv3.WithLimit(400), clientv3.WithSort(clientv3.SortByKey, clientv3.SortDescend))
	if err != nil || r.Count != n-1 || len(r.Kvs) != 400 || string(r.Kvs[399].Key) != keys[n-400] {
		t.Errorf("descending: %v", err)
	}

	stream, err := etcdpb.NewKVClient(c.ActiveConnection()).RangeStream(ctx, &etcdpb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}, Revision: revision, Limit: n - 1})
	var streamed []string
	var last *etcdpb.RangeResponse
	for err == nil {
		var chunk *etcdpb.RangeStreamResponse
		if chunk, err = stream.Recv(); err == nil { // at most 4 MiB
			if last.GetHeader() != nil {
				t.Error("a header before the last chunk")
			}
			last = chunk.RangeResponse
			for _, kv := range last.Kvs {
				streamed = append(streamed, string(kv.Key))
			}
		}
	}
	if err != io.EOF || !slices.Equal(streamed, keys[:n-1]) || last.Count != n || !last.More || last.Header.Revision != revision+1 {
		t.Errorf("streamed %d keys, count %d, header %v: %v", len(streamed), last.GetCount(), last.GetHeader(), err)
	}
}

func TestEtcdDeletesBeyondABatch(t *testing.T) {
	for _, test := range []struct{ shards, keys int }{{2, 1000}, {2, 2100}, {70, 20}, {70, 200}} {
		t.Run(fmt.Sprintf("%+v", test), func(t *testing.T) {
			c, ctx := startEtcd(t, test.shards), t.Context()
			keys, before := putSpreadKeys(t, c, test.keys, "v")
			r, err := c.Delete(ctx, "", clientv3.WithPrefix(), clientv3.WithPrevKV())
			if err != nil {
				t.Fatal(err)
			}
			var deleted []string
			for _, kv := range r.PrevKvs {
				deleted = append(deleted, string(kv.Key))
			}
			if int(r.Deleted) != test.keys || !slices.Equal(deleted, keys) || r.Header.Revision != before+1 {
				t.Errorf("deleted %d keys with %d old values in %d revisions", r.Deleted, len(deleted), r.Header.Revision-before)
			}
			if again, err := c.Delete(ctx, "", clientv3.WithPrefix()); err != nil || again.Deleted != 0 || again.Header.Revision != r.Header.Revision {
				t.Errorf("again: %v, %v", again, err)
			}
		})
	}
}

// An attempt that would write several keys takes a revision if it fails. So revisions count the attempts.
func TestEtcdTxnsOnAHotKey(t *testing.T) {
	const callers, each = 16, 8
	c, ctx := startEtcd(t, 1), t.Context()
	attempts := func(compare clientv3.Cmp) int64 {
		first, err := c.Put(ctx, "k", "v")
		if err != nil {
			t.Fatal(err)
		}
		var wg sync.WaitGroup
		var values atomic.Int64
		for range callers {
			wg.Go(func() {
				for range each {
					put := clientv3.OpPut("k", fmt.Sprint(values.Add(1)), clientv3.WithIgnoreLease(), clientv3.WithPrevKV())
					other := clientv3.OpPut("l", "")
					if _, err := c.Txn(ctx).If(compare).Then(put, other, clientv3.OpGet("", clientv3.WithFirstCreate()...)).Else(put, other).Commit(); err != nil {
						t.Error(err)
					}
				}
			})
		}
		wg.Wait()
		last, err := c.Get(ctx, "k")
		if err != nil {
			t.Fatal(err)
		}
		return last.Header.Revision - first.Header.Revision
	}
	for i, compare := range []clientv3.Cmp{
		clientv3.Compare(clientv3.Version("k"), "<", 1000),
		clientv3.Compare(clientv3.Value("k"), "=", "never"),
		clientv3.Compare(clientv3.Version("k"), "=", 0).WithPrefix(),
	} {
		if n := attempts(compare); n != callers*each {
			t.Errorf("compare %d, whose outcome does not change: %d attempts for %d transactions", i, n, callers*each)
		}
	}
	// These conflict. Each has two attempts before its turn and one that commits. In its turn only another's commit defeats it.
	if n := attempts(clientv3.Compare(clientv3.Version("k"), ">", 0).WithPrefix()); n > 4*callers*each {
		t.Errorf("%d attempts for %d transactions that conflict", n, callers*each)
	}
}

func TestEtcdKVRefusals(t *testing.T) {
	c, ctx := startEtcd(t, 2), t.Context()
	_, revision := putSpreadKeys(t, c, 100, "v")
	errorOf := func(_ any, err error) error { return err }
	txn := func(ops ...clientv3.Op) error { return errorOf(c.Txn(ctx).Then(ops...).Commit()) }
	unknownLease, future := clientv3.OpPut("k", "", clientv3.WithLease(7)), clientv3.OpGet("k", clientv3.WithRev(revision+1))
	gets := func(n int) clientv3.Op {
		return clientv3.OpTxn(nil, slices.Repeat([]clientv3.Op{clientv3.OpGet("k")}, n), nil)
	}
	for _, test := range []struct {
		name      string
		got, want error
	}{
		{"compact the future", errorOf(c.Compact(ctx, revision+1)), rpctypes.ErrFutureRev},
		{"compact 0 at first", errorOf(c.Compact(ctx, 0)), nil},
		{"compact", errorOf(c.Compact(ctx, revision)), nil},
		{"compact again", errorOf(c.Compact(ctx, revision)), rpctypes.ErrCompacted},
		{"compact 0 later", errorOf(c.Compact(ctx, 0)), rpctypes.ErrCompacted},
		{"get at the compacted revision", errorOf(c.Get(ctx, "k", clientv3.WithRev(revision))), nil},
		{"get below it", errorOf(c.Get(ctx, "k", clientv3.WithRev(revision-1))), rpctypes.ErrCompacted},
		{"get below it after a put", txn(clientv3.OpPut("k", ""), clientv3.OpGet("k", clientv3.WithRev(revision-1))), rpctypes.ErrCompacted},
		{"negative lease", errorOf(c.Put(ctx, "k", "", clientv3.WithLease(-1))), rpctypes.ErrLeaseNotFound},
		{"unknown lease and no key", txn(clientv3.OpPut("k", "", clientv3.WithLease(7), clientv3.WithIgnoreValue())), rpctypes.ErrLeaseNotFound},
		{"unknown lease, then the future", txn(unknownLease, future), rpctypes.ErrLeaseNotFound},
		{"the future, then an unknown lease", txn(future, unknownLease), rpctypes.ErrFutureRev},
		{"large value", errorOf(c.Put(ctx, "k", strings.Repeat("v", client.ValueBytesMax+1))), rpctypes.ErrRequestTooLarge},
		{"longest nested list", txn(gets(9999)), nil},
		{"longer nested list", txn(gets(10_000)), rpctypes.ErrTooManyOps},
		{"many nested lists", txn(slices.Repeat([]clientv3.Op{gets(200)}, 200)...), rpctypes.ErrTooManyOps},
	} {
		if !errors.Is(test.got, test.want) {
			t.Errorf("%s: %v, want %v", test.name, test.got, test.want)
		}
	}
	if err := txn(clientv3.OpPut("k", ""), clientv3.OpPut(longestKey+"b", "")); status.Code(err) != codes.InvalidArgument {
		t.Errorf("long key: %v", err)
	}
	if r, err := c.Get(ctx, "k"); err != nil || r.Count != 0 || r.Header.Revision != revision {
		t.Errorf("after the refusals: %v, %v", r, err)
	}
}

func TestEtcdTxnWhoseAnswerExceedsTheBudget(t *testing.T) {
	c, ctx := etcdClient(t, addressOf(startServerWith(t, 1, func(c *Config) { c.CallBytesMax = 1 }))), t.Context()
	keys, _ := putSpreadKeys(t, c, 1, strings.Repeat("v", 2<<20))
	gets := slices.Repeat([]clientv3.Op{clientv3.OpGet(keys[0])}, 100)
	if _, err := c.Txn(ctx).Then(gets...).Commit(); status.Code(err) != codes.ResourceExhausted {
		t.Errorf("without a write: %v", err)
	}
	_, err := c.Txn(ctx).Then(append(gets, clientv3.OpPut("k", ""))...).Commit()
	if status.Code(err) != codes.Unavailable || !strings.Contains(err.Error(), "writes were applied") {
		t.Errorf("after a write, which a refusal would deny: %v", err)
	}
}

// Callers race to update one key, as Kubernetes does. Only the updates that succeed take a revision.
func TestEtcdGuardedUpdatesThatRace(t *testing.T) {
	const callers, each = 8, 10
	c, ctx := startEtcd(t, 2), t.Context()
	first, err := c.Put(ctx, "k", "v")
	if err != nil {
		t.Fatal(err)
	}
	var wg sync.WaitGroup
	for range callers {
		wg.Go(func() {
			for revision, done := first.Header.Revision, 0; done < each; {
				res, err := c.Txn(ctx).If(clientv3.Compare(clientv3.ModRevision("k"), "=", revision)).Then(clientv3.OpPut("k", "v")).Else(clientv3.OpGet("k")).Commit()
				if err != nil {
					t.Error(err)
					return
				}
				if revision = res.Header.Revision; res.Succeeded {
					done++
				} else if revision = res.Responses[0].GetResponseRange().Kvs[0].ModRevision; revision > res.Header.Revision {
					t.Errorf("a key of revision %d under a header with %d", revision, res.Header.Revision)
				}
			}
		})
	}
	wg.Wait()
	last, err := c.Get(ctx, "k")
	if err != nil {
		t.Fatal(err)
	}
	if revisions := last.Header.Revision - first.Header.Revision; revisions != callers*each || last.Kvs[0].Version != 1+callers*each {
		t.Errorf("%d updates took %d revisions, and the key has version %d", callers*each, revisions, last.Kvs[0].Version)
	}
}
