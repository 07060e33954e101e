package server_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.uber.org/zap"
	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/status"

	"github.com/kiloraft/kiloraft/api/concurrencypb"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/server"
	"github.com/kiloraft/kiloraft/test/kit/clustertest"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
	"github.com/kiloraft/kiloraft/test/kit/porttest"
)

// limitsTest is a cluster in which "full/" has reached its quota of keys, and "near/" uses 90 % of its bytes.
type limitsTest struct {
	*clustertest.Cluster
	ctx    context.Context
	native *client.Client
	etcd   *clientv3.Client
	http   []string
}

const quotaKeys = 5

func TestLimitsOnThreeNodes(t *testing.T) {
	cputest.Long(t)
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	x := &limitsTest{ctx: ctx}
	x.Cluster = clustertest.Start(t, clustertest.Config{Nodes: 3, Change: func(c *server.Config) {
		c.HTTP = porttest.Reserve(t)
		x.http = append(x.http, c.HTTP)
	}})
	x.native = x.Client()
	var err error
	if x.etcd, err = clientv3.New(clientv3.Config{Endpoints: x.Endpoints, Logger: zap.NewNop()}); err != nil {
		t.Fatal(err)
	}
	defer x.etcd.Close()
	x.setLimit(t, &pb.SetLimitRequest{Prefix: []byte("full/"), Keys: new(uint64(quotaKeys))})
	x.setLimit(t, &pb.SetLimitRequest{Prefix: []byte("near/"), Bytes: new(uint64(100))})
	errs := []error{x.put("near/k", strings.Repeat("v", 84))}
	for i := range quotaKeys {
		errs = append(errs, x.put(fmt.Sprint("full/", i), "v"))
	}
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
	x.awaitFull(t)

	t.Run("operators see the use", x.operatorsSeeUse)
	t.Run("native puts are refused", x.nativePutsAreRefused)
	t.Run("etcd's puts are refused", x.etcdPutsAreRefused)
	t.Run("all else goes on", x.allElseGoesOn)
	t.Run("updates go on", x.updatesGoOn)
	t.Run("adds are puts", x.addsArePuts)
	t.Run("splits and merges change no use", x.splitsAndMerges)
	t.Run("deletes and a higher limit free it", x.freed)
	t.Run("a request is charged once", x.requestsAreChargedOnce)
	t.Run("operators see rates", x.operatorsSeeRates)
	t.Run("a node that was away follows", x.absentNodeFollows)
}

func (x *limitsTest) setLimit(t *testing.T, q *pb.SetLimitRequest) *pb.SetLimitResponse {
	t.Helper()
	r, err := pb.NewAdminClient(x.Conn()).SetLimit(x.ctx, q)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func (x *limitsTest) put(key, value string) error {
	return failure(x.native.Put(x.ctx, []byte(key), []byte(value)))
}

func failure[T any](_ T, err error) error { return err }

// tryNewKey returns the error of a put that creates a key. It creates none.
func (x *limitsTest) tryNewKey(key string) error {
	return failure(x.native.Batch(x.ctx, client.BatchRequest{Then: []client.BatchOp{client.GetOp([]byte(key))},
		Else: []client.BatchOp{client.PutOp([]byte(key), nil)}}))
}

func (x *limitsTest) awaitFull(t *testing.T) {
	t.Helper()
	clustertest.Eventually(t, "the prefix is full", func() error {
		if err := x.tryNewKey("full/new"); !errors.As(err, new(*client.QuotaError)) {
			return fmt.Errorf("a put gets %v", err)
		}
		return nil
	})
}

func (x *limitsTest) request(t *testing.T, method, url, body string) (code int, answer string) {
	t.Helper()
	q, _ := http.NewRequestWithContext(x.ctx, method, url, strings.NewReader(body))
	q.Close = true
	r, err := http.DefaultClient.Do(q)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Body.Close()
	text, err := io.ReadAll(r.Body)
	if err != nil {
		t.Fatal(err)
	}
	return r.StatusCode, string(text)
}

// awaitCounts waits until the uses of "full/" and "near/" are exact, and as given.
func (x *limitsTest) awaitCounts(t *testing.T, want ...string) {
	t.Helper()
	cluster := pb.NewClusterClient(x.Conn())
	clustertest.Eventually(t, "the counts are exact", func() error {
		list, err := cluster.ListLimits(x.ctx, &pb.ListLimitsRequest{})
		var got []string
		for _, l := range list.GetLimits() {
			got = append(got, fmt.Sprint(l.Quota.GetKeys(), l.Quota.GetBytes(), l.Quota.GetExact(), l.Quota.GetFull()))
		}
		if !slices.Equal(got, want) {
			return fmt.Errorf("%q, %v", got, err)
		}
		return nil
	})
}

func (x *limitsTest) operatorsSeeUse(t *testing.T) {
	x.awaitCounts(t, "5 35 true true", "1 90 true false")
	var s *pb.StatusResponse
	clustertest.Eventually(t, "the shards of the new borders have caught up, and the cluster is healthy", func() (err error) {
		if s, err = pb.NewClusterClient(x.Conn()).Status(x.ctx, &pb.StatusRequest{}); err == nil && !s.Healthy {
			err = fmt.Errorf("%q", s.Problems)
		}
		return err
	})
	problems := strings.Join(s.GetProblems(), "\n")
	if len(s.GetLimits()) != 2 || !strings.Contains(problems, `prefix "full/": full at 5 of 5 keys`) || !strings.Contains(problems, `prefix "near/": near its limit at 90 B of 100 B`) {
		t.Errorf("limits: %v, problems: %s", s.GetLimits(), problems)
	}
	var metrics string
	for _, address := range x.http {
		_, text := x.request(t, http.MethodGet, "http://"+address+"/metrics", "")
		metrics += text
	}
	for _, line := range []string{`quota_used{prefix="full/",resource="keys"} 5`, `quota_limit{prefix="near/",resource="bytes"} 100`, "quotas_full 1", "quotas_near 1"} {
		if n := strings.Count(metrics, "\nkiloraft_"+line+"\n"); n != 1 {
			t.Errorf("%d nodes have %s", n, line)
		}
	}
	if strings.Count(metrics, "\nkiloraft_quota_refusals_total 0\n") == len(x.http) {
		t.Error("no node has counted a refusal")
	}
}

func (x *limitsTest) nativePutsAreRefused(t *testing.T) {
	c, key, value := x.native, []byte("full/new"), []byte("v")
	session, err := c.NewSession(x.ctx, time.Minute)
	if err != nil {
		t.Fatal(err)
	}
	defer session.Close(x.ctx)
	_, several := c.MultiPut(x.ctx, []client.KeyValue{{Key: []byte("other"), Value: value}, {Key: key, Value: value}})
	if several[0] != nil {
		t.Errorf("the other key of several puts: %v", several[0])
	}
	for name, err := range map[string]error{
		"put":              x.put("full/new", "v"),
		"several puts":     several[1],
		"compare-and-swap": failure(c.CompareAndSwap(x.ctx, key, client.IfAbsent(), value)),
		"second list":      failure(c.Batch(x.ctx, client.BatchRequest{Then: []client.BatchOp{client.GetOp(key)}, Else: []client.BatchOp{client.PutOp(key, value)}})),
		"several shards":   failure(c.Batch(x.ctx, client.BatchRequest{Then: []client.BatchOp{client.PutOp([]byte("a"), value), client.PutOp(key, value)}})),
		"transaction":      failure(c.Transact(x.ctx, func(tx *client.Tx) error { return tx.Put(key, value) })),
		"lock":             failure(session.Lock(x.ctx, "full/lock")),
	} {
		if full, ok := errors.AsType[*client.QuotaError](err); !ok || *full != (client.QuotaError{Prefix: "full/", Keys: quotaKeys}) || errors.Is(err, client.ErrUndetermined) {
			t.Errorf("%s: %v", name, err)
		}
	}
	if _, err := c.Get(x.ctx, []byte("a")); !errors.Is(err, client.ErrNotFound) {
		t.Errorf("the other key of a refused batch: %v", err)
	}
}

func (x *limitsTest) etcdPutsAreRefused(t *testing.T) {
	c, put := x.etcd, clientv3.OpPut("full/new", "v")
	session, err := concurrency.NewSession(c)
	if err != nil {
		t.Fatal(err)
	}
	defer session.Close()
	absent := clientv3.Compare(clientv3.CreateRevision("full/0"), "=", 0)
	for name, err := range map[string]error{
		"put":            failure(c.Do(x.ctx, put)),
		"prev_kv":        failure(c.Put(x.ctx, "full/new", "v", clientv3.WithPrevKV())),
		"then":           failure(c.Txn(x.ctx).Then(put).Commit()),
		"else":           failure(c.Txn(x.ctx).If(absent).Else(put).Commit()),
		"nested":         failure(c.Txn(x.ctx).Then(clientv3.OpTxn([]clientv3.Cmp{absent}, nil, []clientv3.Op{put})).Commit()),
		"several shards": failure(c.Txn(x.ctx).Then(clientv3.OpPut("a", "v"), put).Commit()),
		"mutex":          concurrency.NewMutex(session, "full/lock").Lock(x.ctx),
		"lock service":   rpctypes.Error(failure(concurrencypb.NewLockClient(c.ActiveConnection()).Lock(x.ctx, &concurrencypb.LockRequest{Name: []byte("full/lock"), Lease: int64(session.Lease())}))),
	} {
		if err != rpctypes.ErrNoSpace {
			t.Errorf("%s: %v", name, err)
		}
	}
	s := status.Convert(failure(etcdpb.NewKVClient(c.ActiveConnection()).Put(x.ctx, &etcdpb.PutRequest{Key: []byte("full/new")})))
	if d := s.Details(); len(d) != 1 || d[0].(*errdetails.QuotaFailure).Violations[0].Subject != "full/" {
		t.Errorf("details: %v", d)
	}
	code, body := x.request(t, http.MethodPost, "http://"+x.Endpoints[0]+"/v3/kv/put", `{"key":"ZnVsbC9r"}`)
	if code != http.StatusTooManyRequests || !strings.Contains(body, `"error":"etcdserver: mvcc: database space exceeded","code":8`) || !strings.Contains(body, `"subject":"full/"`) {
		t.Errorf("JSON: %d %s", code, body)
	}
}

func (x *limitsTest) allElseGoesOn(t *testing.T) {
	if err := errors.Join(x.put("full", "v"), x.put("full0", "v"), x.put("near/k", "v"), failure(x.etcd.Delete(x.ctx, "full/absent"))); err != nil {
		t.Error(err)
	}
	if r, err := x.etcd.Get(x.ctx, "full/", clientv3.WithPrefix()); err != nil || r.Count != quotaKeys {
		t.Errorf("a read: %v, %v", r, err)
	}
	if r, err := x.etcd.AlarmList(x.ctx); err != nil || len(r.Alarms) > 0 {
		t.Errorf("alarms: %v, %v", r, err)
	}
}

// updatesGoOn writes as Kubernetes does, and leaves the values as they were.
func (x *limitsTest) updatesGoOn(t *testing.T) {
	c := x.etcd
	guarded := func(key string, revision int64) (*clientv3.TxnResponse, error) {
		return c.Txn(x.ctx).If(clientv3.Compare(clientv3.ModRevision(key), "=", revision)).
			Then(clientv3.OpPut(key, "terminating")).Else(clientv3.OpGet(key)).Commit()
	}
	put, err := c.Put(x.ctx, "full/0", "running", clientv3.WithPrevKV())
	if err != nil {
		t.Fatal(err)
	}
	if r, err := guarded("full/0", put.Header.Revision); err != nil || !r.Succeeded {
		t.Errorf("a guarded update: %v, %v", r, err)
	}
	if r, err := guarded("full/gone", put.Header.Revision); err != nil || r.Succeeded {
		t.Errorf("the update of a key that is gone: %v, %v", r, err)
	}
	if _, err := guarded("full/new", 0); err != rpctypes.ErrNoSpace {
		t.Errorf("a guarded create: %v", err)
	}
	for _, other := range []string{"full/other", "a", "z"} { // only the branch that is taken can be refused
		for revision, want := range map[int64]error{0: rpctypes.ErrNoSpace, put.Header.Revision: nil} {
			r, err := c.Txn(x.ctx).If(clientv3.Compare(clientv3.ModRevision(other+"/none"), "=", revision)).
				Then(clientv3.OpPut(other, "v"), clientv3.OpPut("full/new", "v")).Else(clientv3.OpGet("full/0")).Commit()
			if err != want || (err == nil && (r.Succeeded || len(r.Responses[0].GetResponseRange().Kvs) != 1)) {
				t.Errorf("a transaction with %s at revision %d: %v, %v", other, revision, r, err)
			}
		}
	}
	err = errors.Join(failure(c.Put(x.ctx, "full/0", "", clientv3.WithIgnoreValue())),
		failure(c.Txn(x.ctx).Then(clientv3.OpPut("b", "v"), clientv3.OpPut("full/0", "v")).Commit()),
		failure(c.Txn(x.ctx).Then(clientv3.OpPut("full/1", "v"), clientv3.OpPut("z", "v")).Commit()))
	if err != nil {
		t.Error(err)
	}
}

// addsArePuts adds in the full prefix, beside a watch of etcd's API. It leaves the values as they were.
func (x *limitsTest) addsArePuts(t *testing.T) {
	put, err := x.etcd.Put(x.ctx, "full/0", "9")
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(x.ctx)
	defer cancel()
	events := x.etcd.Watch(ctx, "full/0", clientv3.WithPrevKV(), clientv3.WithRev(put.Header.Revision+1))
	sum, revision, err := x.native.Add(x.ctx, []byte("full/0"), 1)
	if err != nil || sum != 10 {
		t.Fatalf("an existing counter: %d, %v", sum, err)
	}
	if got := (<-events).Events; len(got) != 1 || !got[0].IsModify() || got[0].Kv.ModRevision != int64(revision) ||
		string(got[0].Kv.Value) != "10" || string(got[0].PrevKv.GetValue()) != "9" {
		t.Errorf("the watch gets %v", got)
	}
	create := client.AddOp([]byte("full/new"), 1)
	appended := client.AppendOp([]byte("full/"), nil, nil)
	for _, ops := range [][]client.BatchOp{{create}, {client.AddOp([]byte("a/n"), 1), create}, {appended},
		{client.AddOp([]byte("a/n"), 1), appended}} {
		if _, err := x.native.Batch(x.ctx, client.BatchRequest{Then: ops}); !errors.As(err, new(*client.QuotaError)) {
			t.Errorf("a new key in %+v: %v", ops, err)
		}
	}
	if err := x.put("full/0", "v"); err != nil {
		t.Error(err)
	}
}

func (x *limitsTest) splitsAndMerges(t *testing.T) {
	admin, border := pb.NewAdminClient(x.Conn()), []byte("full/3")
	staysFull := func(after string, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		for range 2 { // before and after the new shards are counted
			for _, key := range []string{"full/00", "full/9"} {
				if err := x.put(key, "v"); !errors.As(err, new(*client.QuotaError)) {
					t.Errorf("a put of %s after a %s: %v", key, after, err)
				}
			}
			x.awaitCounts(t, "5 35 true true", "1 7 true false")
		}
	}
	staysFull("split", failure(admin.SplitShard(x.ctx, &pb.SplitShardRequest{Keys: [][]byte{border}})))
	_, err := admin.MergeShards(x.ctx, &pb.MergeShardsRequest{Key: border})
	clustertest.Eventually(t, "the shards have merged", func() error {
		list, listErr := pb.NewClusterClient(x.Conn()).ListShards(x.ctx, &pb.ListShardsRequest{})
		if err == nil && slices.ContainsFunc(list.GetShards(), func(s *pb.ShardInfo) bool { return bytes.HasSuffix(s.Descriptor_.Start, border) }) {
			return errors.New("the border is there")
		}
		return listErr
	})
	staysFull("merge", err)
}

func (x *limitsTest) freed(t *testing.T) {
	if _, err := x.etcd.Txn(x.ctx).Then(clientv3.OpDelete("full/4"), clientv3.OpPut("elsewhere", "v")).Commit(); err != nil {
		t.Fatal(err)
	}
	clustertest.Eventually(t, "a delete frees the prefix", func() error { return x.put("full/4", "v") })
	x.awaitFull(t)
	x.setLimit(t, &pb.SetLimitRequest{Prefix: []byte("full/"), Keys: new(uint64(100))})
	if err := x.put("full/5", "v"); err != nil {
		t.Errorf("right after the limit was raised: %v", err)
	}
}
