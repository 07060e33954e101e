package server_test

import (
	"testing"

	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/metadata"

	"github.com/kiloraft/kiloraft/etcd/member"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

func TestTheRestrictionsOfAMembersFlagsHold(t *testing.T) {
	cputest.Long(t)
	nodes := newEtcdNodes(t, 3, 2)
	a, b, ctx := nodes[0], nodes[1], t.Context()
	flags := a.cfg.Member
	flags.Limits, flags.NoTokens, flags.LearnersMax = &member.Limits{RequestBytes: 100, TxnOps: 2}, true, -1
	startEtcdNodes(a, b)

	a.put()
	long := make([]byte, 101)
	a.expect(rpctypes.ErrGRPCRequestTooLarge)(a.Put(ctx, &etcdpb.PutRequest{Key: long}))
	get := &etcdpb.RequestOp{Request: &etcdpb.RequestOp_RequestRange{RequestRange: &etcdpb.RangeRequest{Key: long}}}
	a.expect(nil)(a.Txn(ctx, &etcdpb.TxnRequest{Success: []*etcdpb.RequestOp{get, get}}))
	a.expect(rpctypes.ErrGRPCTooManyOps)(a.Txn(ctx, &etcdpb.TxnRequest{Failure: []*etcdpb.RequestOp{get, get, get}}))
	a.expect(rpctypes.ErrGRPCTooManyLearners)(a.add(nodes[2], true))

	users := etcdpb.NewAuthClient(a.conn)
	must(users.UserAdd(ctx, &etcdpb.AuthUserAddRequest{Name: "root", Password: "p"}))
	must(users.UserGrantRole(ctx, &etcdpb.AuthUserGrantRoleRequest{User: "root", Role: "root"}))
	must(users.AuthEnable(ctx, &etcdpb.AuthEnableRequest{}))
	login := &etcdpb.AuthenticateRequest{Name: "root", Password: "p"}
	a.expect(rpctypes.ErrGRPCAuthFailed)(users.Authenticate(ctx, login))
	token := must(etcdpb.NewAuthClient(b.conn).Authenticate(ctx, login)).Token
	ctx = metadata.AppendToOutgoingContext(ctx, rpctypes.TokenFieldNameGRPC, token)
	b.expect(nil)(b.Range(ctx, &etcdpb.RangeRequest{Key: long}))
	a.expect(rpctypes.ErrGRPCInvalidAuthToken)(a.Range(ctx, &etcdpb.RangeRequest{Key: long}))
}
