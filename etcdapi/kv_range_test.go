package etcdapi

import (
	"bytes"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/router/routertest"
	"github.com/kiloraft/kiloraft/shard"
)

// meteredCluster counts the bytes of all responses.
type meteredCluster struct {
	routertest.Direct
	received atomic.Int64
}

type meteredHandler struct {
	router.StreamHandler
	received *atomic.Int64
}

func (m *meteredCluster) Open(address string, h router.StreamHandler) router.Stream {
	return m.Direct.Open(address, meteredHandler{h, &m.received})
}

func (h meteredHandler) Received(frame []byte) {
	h.received.Add(int64(len(frame)))
	h.StreamHandler.Received(frame)
}

func jobKey(i int) []byte { return fmt.Appendf(nil, "j%05d", i) }

// newJobs returns a service with a number of keys in three shards.
func newJobs(t *testing.T, keys, valueBytes int) (*kvService, *meteredCluster) {
	m := &meteredCluster{Direct: routertest.Direct{Cluster: routertest.NewCluster(1, 1, 1)}}
	m.Cluster.Split(shard.UserKey(jobKey(keys / 3)))
	m.Cluster.Split(shard.UserKey(jobKey(keys / 2)))
	m.Cluster.Publish()
	for i := range keys {
		key := shard.UserKey(jobKey(i))
		m.Cluster.Apply(&shard.Command{Kind: shard.KindPut, Key: key, Value: make([]byte, valueBytes)})
	}
	c, err := client.Open(t.Context(), client.Options{Endpoints: []string{m.Cluster.AddressOf(1)}, Dialer: m})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return newKVService(New(nodeConfigIn(t, m.Cluster, c))), m
}

func TestRangeAfterWriteCostsWhatItReturns(t *testing.T) {
	reads := map[string]*pb.RangeRequest{
		"first": {Limit: 1}, "last": {Limit: 1, SortOrder: pb.RangeRequest_DESCEND},
		"keys": {Limit: 3, KeysOnly: true}, "count": {CountOnly: true},
	}
	deleteOf := func(start, end int) proto.Message {
		return &pb.DeleteRangeRequest{Key: jobKey(start), RangeEnd: jobKey(end)}
	}
	for name, write := range map[string]func(keys int) proto.Message{
		"put":         func(int) proto.Message { return &pb.PutRequest{Key: []byte("jnew")} },
		"update":      func(int) proto.Message { return &pb.PutRequest{Key: jobKey(0)} },
		"delete":      func(int) proto.Message { return &pb.DeleteRangeRequest{Key: jobKey(0)} },
		"delete head": func(n int) proto.Message { return deleteOf(0, n/4) },
		"delete tail": func(n int) proto.Message { return deleteOf(n-n/4, n) },
	} {
		for read, r := range reads {
			r.Key, r.RangeEnd = []byte("j"), []byte("k")
			var received [2]int64
			for i, keys := range []int{200, 2000} {
				s, m := newJobs(t, keys, 100)
				q := &pb.TxnRequest{Success: []*pb.RequestOp{opOf(write(keys)), opOf(r)}}
				if _, err := s.Txn(t.Context(), q); err != nil {
					t.Fatal(err)
				}
				received[i] = m.received.Load()
			}
			if received[1] > received[0]*11/10 {
				t.Errorf("%s, then %s: the shards have sent %v bytes", name, read, received)
			}
		}
	}
}

// rangeModel has the rows of all keys.
type rangeModel map[string]*mvccpb.KeyValue

func (m rangeModel) keysOf(key, end []byte) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(m)), func(k string) bool {
		if len(end) == 0 {
			return k != string(key)
		}
		return k < string(key) || (string(end) != "\x00" && k >= string(end))
	})
}

func (m rangeModel) read(r *pb.RangeRequest) *pb.RangeResponse {
	keys := m.keysOf(r.Key, r.RangeEnd)
	want := &pb.RangeResponse{Count: int64(len(keys))}
	if r.CountOnly {
		return want
	}
	if r.SortOrder == pb.RangeRequest_DESCEND {
		slices.Reverse(keys)
	}
	keys = slices.DeleteFunc(keys, func(k string) bool { return m[k].ModRevision < r.MinModRevision })
	if want.More = r.Limit > 0 && int64(len(keys)) > r.Limit; want.More {
		keys = keys[:r.Limit]
	}
	for _, k := range keys {
		kv := proto.CloneOf(m[k])
		if want.Kvs = append(want.Kvs, kv); r.KeysOnly {
			kv.Value = nil
		}
	}
	return want
}

func pick[T any](random *rand.Rand, choices ...T) T { return choices[random.IntN(len(choices))] }

// randomOp returns an operation on the keys of newJobs, and on the keys that follow them directly.
func randomOp(random *rand.Rand, keys int) *pb.RequestOp {
	key := func(i int) []byte { return append(jobKey(i), pick(random, "", "", "", "\x00", "x")...) }
	i := random.IntN(keys)
	start, end := key(i), pick(random, nil, key(i), key(i+1), key(i+12), key(random.IntN(keys)), []byte{0})
	switch random.IntN(4) {
	case 0:
		return opOf(&pb.PutRequest{Key: start, Value: bytes.Repeat([]byte{'v'}, pick(random, 1, 20<<10))})
	case 1:
		return opOf(&pb.DeleteRangeRequest{Key: start, RangeEnd: pick(random, nil, end), PrevKv: random.IntN(3) == 0})
	}
	if random.IntN(2) == 0 {
		start, end = []byte{0}, []byte{0}
	}
	return opOf(&pb.RangeRequest{Key: start, RangeEnd: end,
		Limit:     pick[int64](random, -1, 0, 1, 1, 2, 5, 30, math.MaxInt64),
		SortOrder: pb.RangeRequest_SortOrder(random.IntN(3)), KeysOnly: random.IntN(3) == 0,
		CountOnly: random.IntN(5) == 0, MinModRevision: pick[int64](random, 0, 0, 0, 0, 30)})
}

func TestRangesAfterWritesAgreeWithModel(t *testing.T) {
	const keys = 60
	for seed := range uint64(300) {
		random := rand.New(rand.NewPCG(seed, 0))
		s, _ := newJobs(t, keys, pick(random, 1, 1, 20<<10))
		for range 4 {
			all, err := s.Range(t.Context(), &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}})
			if err != nil {
				t.Fatal(err)
			}
			model, q := rangeModel{}, &pb.TxnRequest{}
			for _, kv := range all.Kvs {
				model[string(kv.Key)] = kv
			}
			for range pick(random, 2, 4, 12, 40) {
				if q.Success = append(q.Success, randomOp(random, keys)); checkTxn(q) != nil {
					q.Success = q.Success[:len(q.Success)-1]
				}
			}
			res, err := s.Txn(t.Context(), q)
			if err != nil {
				t.Fatal(err)
			}
			for i, op := range q.Success {
				if got, want := model.apply(op, res.Responses[i], res.Header.Revision); !proto.Equal(got, want) {
					t.Fatalf("seed %d, operation %d, %v: %.300v, want %.300v", seed, i, op, got, want)
				}
			}
		}
	}
}

// apply returns the rows that an operation has read, and those that it should have.
func (m rangeModel) apply(op *pb.RequestOp, res *pb.ResponseOp, revision int64) (got, want *pb.RangeResponse) {
	switch op := op.Request.(type) {
	case *pb.RequestOp_RequestRange:
		got, want = res.GetResponseRange(), m.read(op.RequestRange)
		want.Header = got.Header
	case *pb.RequestOp_RequestPut: // a routertest.Cluster keeps no KeyMeta, so each put creates its key
		put := op.RequestPut
		m[string(put.Key)] = &mvccpb.KeyValue{Key: put.Key, Value: put.Value, ModRevision: revision,
			CreateRevision: revision, Version: 1}
	case *pb.RequestOp_RequestDeleteRange:
		r, deleted := op.RequestDeleteRange, res.GetResponseDeleteRange()
		old := m.read(&pb.RangeRequest{Key: r.Key, RangeEnd: r.RangeEnd, CountOnly: !r.PrevKv})
		got, want = &pb.RangeResponse{Kvs: deleted.PrevKvs, Count: deleted.Deleted}, old
		for _, k := range m.keysOf(r.Key, r.RangeEnd) {
			delete(m, k)
		}
	}
	return got, want
}

func TestSingleKeysAreReadWithoutValues(t *testing.T) {
	many := func(add txnBuilder) *pb.TxnRequest {
		q := &pb.TxnRequest{}
		for i := range 20 {
			add(q, i, jobKey(i), nil)
		}
		return q
	}
	keysOnly, put := &pb.RangeRequest{Key: jobKey(1), KeysOnly: true}, opOf(&pb.PutRequest{Key: jobKey(1)})
	for name, q := range map[string]proto.Message{
		"get":               keysOnly,
		"get at a revision": &pb.RangeRequest{Key: jobKey(1), KeysOnly: true, Revision: 20},
		"sole get":          &pb.TxnRequest{Success: []*pb.RequestOp{opOf(keysOnly)}},
		"put and get":       &pb.TxnRequest{Success: []*pb.RequestOp{put, opOf(keysOnly)}},
		"gets":              many(gets(keysOnly)),
		"counts":            many(gets(&pb.RangeRequest{CountOnly: true})),
		"compares":          many(compares(pb.Compare_VERSION)),
		"nested compares":   many(siblings(compares(pb.Compare_MOD))),
	} {
		var received [2]int64
		for i, valueBytes := range []int{1000, 10_000} {
			s, m := newJobs(t, 20, valueBytes)
			var err error
			if r, ok := q.(*pb.RangeRequest); ok {
				_, err = s.Range(t.Context(), r)
			} else {
				_, err = s.Txn(t.Context(), q.(*pb.TxnRequest))
			}
			if received[i] = m.received.Load(); err != nil {
				t.Fatal(err)
			}
		}
		if received[1] > received[0]+1000 {
			t.Errorf("%s: the shards have sent %v bytes", name, received)
		}
	}
}
