package etcdapi

import (
	"context"
	"errors"
	"math"
	"net"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"

	"github.com/kiloraft/kiloraft/access/auth"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/router/routertest"
	"github.com/kiloraft/kiloraft/rpc/authn"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/policyseq"
)

// settablePolicy is an authn.Policy that is never stale.
type settablePolicy struct{ atomic.Pointer[auth.View] }

func (p *settablePolicy) Held() (*auth.View, uint64, bool) { return p.Load(), 0, true }
func (*settablePolicy) Heard() *policyseq.Heard            { return nil }
func (*settablePolicy) Subscribe(func())                   {}
func (*settablePolicy) TokenTTL() time.Duration            { return time.Hour }

// revokedWhilePlanning sends a transaction of a user who is deleted when the cluster gets its first scan. It returns how many scans and
// writes have followed.
func revokedWhilePlanning(t *testing.T, q *pb.TxnRequest) (later int64, err error) {
	must := func(errs ...error) {
		t.Helper()
		if err := errors.Join(errs...); err != nil {
			t.Fatal(err)
		}
	}
	hash, before := []byte("hash"), &auth.Policy{}
	must(before.AddUser(auth.Root, nil, true), before.GrantRole(auth.Root, auth.Root), before.Enable(make([]byte, auth.TokenKeyBytes)),
		before.AddRole("app"), before.GrantPermission("app", auth.Permission{Access: auth.ReadWrite, Key: []byte("a"), RangeEnd: []byte("b")}),
		before.AddUser("app", hash, false), before.GrantRole("app", "app"))
	after := before.Clone()
	must(after.DeleteUser("app"))
	policy, authenticator := &settablePolicy{}, authn.New(nil)
	policy.Store(auth.NewView(before))
	authenticator.Follow(policy)

	var commands atomic.Int64
	cluster := routertest.NewCluster(1, 1, 1)
	cluster.Apply(&shard.Command{Kind: shard.KindPut, Key: shard.UserKey([]byte("other"))})
	cluster.Answer = func(_ shard.NodeID, _ *shard.Request, c *shard.Command) (shard.Response, bool) {
		if c.Kind == shard.KindScan && c.Start[0] == shard.UserKeyspace {
			policy.Store(auth.NewView(after))
			commands.Add(1)
		} else if c.MayWrite() {
			commands.Add(1)
			return shard.Response{Err: shard.ErrLeaseNotFound}, true
		}
		return shard.Response{}, false
	}
	c, err := client.Open(t.Context(), client.Options{Endpoints: []string{cluster.AddressOf(1)}, Dialer: &routertest.Direct{Cluster: cluster}})
	must(err)
	defer c.Close()

	cfg := nodeConfigIn(t, cluster, c)
	cfg.Authenticator = authenticator
	cfg.Identify = func(ctx context.Context, _ string) (authn.Caller, error) { return authenticator.Identify(ctx) }
	s := New(cfg)
	rpc := grpc.NewServer()
	defer rpc.Stop()
	pb.RegisterKVServer(s.calls.Registrar(rpc), newKVService(s))
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(err)
	go func() { _ = rpc.Serve(l) }()
	conn, err := grpc.NewClient(l.Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	must(err)
	defer conn.Close()
	ctx := metadata.AppendToOutgoingContext(t.Context(), "token", policy.Load().NewToken("app", hash, math.MaxInt64))
	_, err = pb.NewKVClient(conn).Txn(ctx, q)
	return commands.Load() - 1, err
}

// A caller decides how long its transaction waits and plans, by the ranges that it compares.
func TestATransactionDoesNotOutliveItsRights(t *testing.T) {
	empty := &pb.Compare{Key: []byte("a"), RangeEnd: []byte("b"), Target: pb.Compare_VERSION}
	for name, op := range map[string]*pb.RequestOp{
		"a write":                      {Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte("a1")}}},
		"an error that tells a branch": {Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: []byte("a1"), Revision: math.MaxInt32}}},
	} {
		later, err := revokedWhilePlanning(t, &pb.TxnRequest{Compare: []*pb.Compare{empty}, Success: []*pb.RequestOp{op}})
		if later > 0 || !errors.Is(err, authn.ErrRightsChanged) {
			t.Errorf("%s: %d later commands, error %v", name, later, err)
		}
	}
	if later, err := revokedWhilePlanning(t, &pb.TxnRequest{Compare: []*pb.Compare{empty, empty}}); later > 0 || !errors.Is(err, authn.ErrRightsChanged) {
		t.Errorf("another scan: %d later commands, error %v", later, err)
	}
}
