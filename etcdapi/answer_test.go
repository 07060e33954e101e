package etcdapi

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/test/bufconn"

	"github.com/kiloraft/kiloraft/router/routertest"
	"github.com/kiloraft/kiloraft/rpc"
	"github.com/kiloraft/kiloraft/rpc/admission"
	"github.com/kiloraft/kiloraft/rpc/authn"
	"github.com/kiloraft/kiloraft/rpc/gateway"
)

// newCall returns another call on the connection of c.
func newCall(c *rpc.Call) *rpc.Call {
	return &rpc.Call{Context: c.Context, Method: c.Method, Caller: c.Caller, Memory: c.Memory.Connection().NewReservation()}
}

func TestLargeAnswersWaitForEachOther(t *testing.T) {
	const keys = 200 // four times what a connection has of the budget
	s, first := serviceWithKeys(t, routertest.NewCluster(1, 1, 1), keys, 10<<10)
	all := func(target pb.RangeRequest_SortTarget) *pb.RangeRequest {
		return &pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l"), SortTarget: target}
	}
	get := &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: all(pb.RangeRequest_KEY)}}
	put := &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte("a"), PrevKv: true}}}
	if res, err := s.Range(first, all(pb.RangeRequest_KEY)); len(res.GetKvs()) != keys || !first.Memory.HasSlot() {
		t.Fatalf("%d keys: %v", len(res.GetKvs()), err)
	}
	var wg sync.WaitGroup
	for name, list := range map[string][]*pb.RequestOp{
		"a range": {get}, "a range after a write": {put, get},
		"a sorted range": {{Request: &pb.RequestOp_RequestRange{RequestRange: all(pb.RangeRequest_MOD)}}},
	} {
		wg.Go(func() {
			c := newCall(first)
			defer c.Memory.Close()
			res, err := s.Txn(c, &pb.TxnRequest{Success: list})
			if err != nil || len(res.Responses[len(list)-1].GetResponseRange().Kvs) != keys {
				t.Errorf("%s: %v", name, err)
			} else if res.Responses[0].GetResponsePut().GetPrevKv() != nil {
				t.Errorf("%s has written twice", name)
			}
		})
	}
	for written := false; !written; time.Sleep(time.Millisecond) {
		res, err := s.Range(newCall(first), &pb.RangeRequest{Key: []byte("a")})
		if err != nil {
			t.Fatalf("a get meanwhile: %v", err)
		}
		written = res.Count > 0
	}
	first.Memory.Close()
	wg.Wait()
	res, err := s.DeleteRange(newCall(first), deleteOp("k", "l").GetRequestDeleteRange())
	if len(res.GetPrevKvs()) != keys {
		t.Errorf("a delete has %d previous values: %v", len(res.GetPrevKvs()), err)
	}
}

func TestRangeHasAllKeysUpToItsLimitOrFails(t *testing.T) {
	const keys, fitting = 400, 170 // the slot has room for about 300, so not for twice the limit
	s, first := serviceWithKeys(t, routertest.NewCluster(1, 1, 1), keys, 10<<10)
	put := opOf(&pb.PutRequest{Key: []byte("k0399")})
	for name, read := range map[string]func(*rpc.Call, *pb.RangeRequest) (*pb.RangeResponse, error){
		"alone": func(c *rpc.Call, r *pb.RangeRequest) (*pb.RangeResponse, error) { return s.Range(c, r) },
		"after a put": func(c *rpc.Call, r *pb.RangeRequest) (*pb.RangeResponse, error) {
			res, err := s.Txn(c, &pb.TxnRequest{Success: []*pb.RequestOp{put, opOf(r)}})
			if err != nil {
				return nil, err
			}
			return res.Responses[1].GetResponseRange(), nil
		},
	} {
		for _, r := range []*pb.RangeRequest{
			{}, {SortOrder: pb.RangeRequest_DESCEND},
			{SortTarget: pb.RangeRequest_MOD, SortOrder: pb.RangeRequest_DESCEND},
		} {
			r.Key, r.RangeEnd, r.Limit = []byte("k"), []byte("l"), fitting
			c := newCall(first)
			res, err := read(c, r)
			if c.Memory.Close(); err != nil || !res.More || res.Count != keys || len(res.Kvs) != fitting {
				t.Fatalf("%s, %v: %d of %d keys: %v", name, r, len(res.GetKvs()), res.GetCount(), err)
			}
			for i, kv := range res.Kvs {
				if r.SortOrder == pb.RangeRequest_DESCEND {
					i = keys - 1 - i
				}
				if !bytes.Equal(kv.Key, fmt.Appendf(nil, "k%04d", i)) {
					t.Fatalf("%s, %v: %s in place of key %d", name, r, kv.Key, i)
				}
			}
			for _, r.Limit = range []int64{0, keys - 1, 10_000} {
				c := newCall(first)
				res, err := read(c, r)
				if c.Memory.Close(); err == nil || !strings.Contains(err.Error(), "too large for the node's memory") {
					t.Errorf("%s, %v: %d keys: %v", name, r, len(res.GetKvs()), err)
				}
			}
		}
	}
}

// largeKV answers a range with a value of Limit bytes.
type largeKV struct {
	*Server
	pb.UnimplementedKVServer
}

func newLargeKV(t *testing.T) largeKV {
	s := New(nodeConfig(t))
	s.budget = admission.NewBudget(2<<20).WithSlot(8<<20, noMoreMemory)
	return largeKV{Server: s}
}

func (s largeKV) Range(ctx context.Context, q *pb.RangeRequest) (*pb.RangeResponse, error) {
	return rpc.CollectAnswer(ctx, func() (*pb.RangeResponse, error) {
		return &pb.RangeResponse{Kvs: []*mvccpb.KeyValue{{Value: make([]byte, q.Limit)}}}, rpc.Reserve(ctx, int(q.Limit))
	})
}

// closableListener has connections like those of a node's ports.
type closableListener struct{ *bufconn.Listener }

type closableConn struct {
	net.Conn
	address closableAddress
}

type closableAddress struct {
	authn.Connection
	closed context.Context
	close  func() error
}

func (l closableListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	closed, end := context.WithCancel(context.Background())
	return closableConn{conn, closableAddress{closed: closed, close: func() error { end(); return conn.Close() }}}, err
}

func (c closableConn) LocalAddr() net.Addr        { return c.address }
func (c closableConn) Close() error               { return c.address.close() }
func (a closableAddress) String() string          { return "closable" }
func (a closableAddress) Closed() context.Context { return a.closed }
func (a closableAddress) Admitted() bool          { return true }
func (a closableAddress) Close() error            { return a.close() }

func TestAClientThatDoesNotReadLosesTheSlot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, served, l := newLargeKV(t), newGRPCServer(), bufconn.Listen(64<<10)
		pb.RegisterKVServer(s.calls.Registrar(served), s)
		go func() { _ = served.Serve(closableListener{l}) }()
		defer served.Stop()
		dial := func() *grpc.ClientConn {
			conn, _ := grpc.NewClient("passthrough:///node", grpc.WithTransportCredentials(insecure.NewCredentials()),
				grpc.WithStaticStreamWindowSize(64<<10),
				grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return l.DialContext(ctx) }))
			t.Cleanup(func() { _ = conn.Close() })
			return conn
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		large, began := &pb.RangeRequest{Limit: 3 << 20}, time.Now()
		unread := (&callRig{t: t, conn: dial()}).ask(ctx, pb.KV_Range_FullMethodName, large)
		synctest.Wait()
		other := pb.NewKVClient(dial())
		for range 2 {
			if res, err := other.Range(ctx, large); err != nil || len(res.Kvs[0].Value) != 3<<20 {
				t.Fatal(err)
			}
		}
		if err := finalStatus(unread); err == io.EOF || time.Since(began) != 10*time.Second {
			t.Errorf("after %v the unread call has ended with %v", time.Since(began), err)
		}
	})
}

func TestJSONOfALargeAnswer(t *testing.T) {
	s := newLargeKV(t)
	g := gateway.New(func(ctx context.Context) gateway.Reservation { return s.NewReservation(ctx) })
	pb.RegisterKVServer(s.calls.Registrar(g), s)
	// The first fits the budget, but its JSON does not.
	for _, c := range []struct{ bytes, code int }{{700 << 10, 200}, {3 << 20, 200}, {7 << 20, 503}, {9 << 20, 429}} {
		w := httptest.NewRecorder()
		g.ServeHTTP(w, httptest.NewRequest("POST", "/v3/kv/range", strings.NewReader(fmt.Sprintf(`{"limit":%d}`, c.bytes))))
		if held, _ := s.budget.Usage(); w.Code != c.code || held != 0 {
			t.Errorf("%d bytes: %d %.200s; %d bytes are held", c.bytes, w.Code, w.Body, held)
		}
	}
}
