package etcdapi

// Invariant: a handler gets a request only if its caller may touch every key that the request could, whichever branches it takes.
//
// rpc.Table has decided who may call the method. This file decides by what the request names. It checks the
// keySpan that the handler executes, so the two cannot read a range differently.

import (
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/protobuf/proto"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/internal/auth"
	"github.com/kiloraft/kiloraft/server/etcdapi/concurrencypb"
	"github.com/kiloraft/kiloraft/server/internal/audit"
	"github.com/kiloraft/kiloraft/server/internal/authn"
)

// authorize returns an error unless the caller may make a request. Guests check their own requests.
func (c *call) authorize(request proto.Message) error {
	if err := c.checkCaller(); err != nil {
		return err
	}
	if c.method.guest || permits(c.caller.Rights(), request) {
		return nil
	}
	return deny(c, c.method.name, request)
}

// deny records that the caller of ctx lacks a right, and returns the error for it.
func deny(ctx context.Context, method string, request proto.Message) error {
	authn.FromContext(ctx).Record(ctx, audit.Event{Kind: audit.Refusal, Action: method, Request: request, Err: rpctypes.ErrGRPCPermissionDenied})
	return rpctypes.ErrGRPCPermissionDenied
}

// permits reports whether rights suffice for a request. A request that is not listed needs root.
func permits(rights *auth.Rights, request proto.Message) bool {
	if rights.IsRoot() {
		return true
	}
	switch q := request.(type) {
	case *pb.RangeRequest:
		return permitsRange(rights, auth.Read, q.GetKey(), q.GetRangeEnd())
	case *pb.PutRequest:
		return rights.AllowsKey(accessOfWrite(q), q.GetKey())
	case *pb.DeleteRangeRequest:
		return permitsRange(rights, accessOfWrite(q), q.GetKey(), q.GetRangeEnd())
	case *pb.TxnRequest:
		return permitsTxn(rights, q)
	case *pb.WatchRequest: // a refusal ends one watch, not its stream; see permitsWatch
		return true

	case *concurrencypb.LockRequest:
		return permitsQueue(rights, auth.ReadWrite, q.Name)
	case *concurrencypb.CampaignRequest:
		return permitsQueue(rights, auth.ReadWrite, q.Name)
	case *concurrencypb.LeaderRequest:
		return permitsQueue(rights, auth.Read, q.Name)
	case *concurrencypb.UnlockRequest:
		return rights.AllowsKey(auth.ReadWrite, q.Key)
	case *concurrencypb.ProclaimRequest:
		return rights.AllowsKey(auth.ReadWrite, q.Leader.GetKey())
	case *concurrencypb.ResignRequest:
		return rights.AllowsKey(auth.ReadWrite, q.Leader.GetKey())

	case *pb.LeaseGrantRequest, *pb.LeaseRevokeRequest, *pb.LeaseKeepAliveRequest, *pb.LeaseTimeToLiveRequest: // the lessor knows the owner
		return true
	case *pb.AlarmRequest:
		return q.Action == pb.AlarmRequest_GET
	case *pb.MemberListRequest, *pb.StatusRequest, *pb.AuthStatusRequest, *pb.AuthenticateRequest:
		return true
	case *pb.AuthUserGetRequest, *pb.AuthRoleGetRequest: // their handlers ask the policy from which they answer
		return true
	}
	return false
}

// accessOfWrite returns the access that a put or a delete needs.
func accessOfWrite(q interface{ GetPrevKv() bool }) auth.Access {
	if q.GetPrevKv() {
		return auth.ReadWrite
	}
	return auth.Write
}

// permitsTxn recurses as deep as decoding has allowed (requestDepthMax).
func permitsTxn(rights *auth.Rights, q *pb.TxnRequest) bool {
	for _, c := range q.GetCompare() {
		if !permitsRange(rights, auth.Read, c.GetKey(), c.GetRangeEnd()) {
			return false
		}
	}
	for _, list := range [...][]*pb.RequestOp{q.GetSuccess(), q.GetFailure()} {
		for _, op := range list {
			permitted := false
			switch op := op.GetRequest().(type) {
			case nil: // checkTxn refuses it
				permitted = true
			case *pb.RequestOp_RequestRange:
				permitted = permits(rights, op.RequestRange)
			case *pb.RequestOp_RequestPut:
				permitted = permits(rights, op.RequestPut)
			case *pb.RequestOp_RequestDeleteRange:
				permitted = permits(rights, op.RequestDeleteRange)
			case *pb.RequestOp_RequestTxn:
				permitted = permitsTxn(rights, op.RequestTxn)
			}
			if !permitted {
				return false
			}
		}
	}
	return true
}

// permitsWatch reports whether rights suffice to create a watch.
func permitsWatch(rights *auth.Rights, q *pb.WatchCreateRequest) bool {
	return permitsRange(rights, auth.Read, watchKey(q), q.RangeEnd)
}

// permitsRange takes etcd's key and range_end. A request for no keys needs access to its key, so that the answer to it does not tell
// of the store either.
func permitsRange(rights *auth.Rights, access auth.Access, key, rangeEnd []byte) bool {
	if keys := spanOf(key, rangeEnd); keys.kind == manyKeys {
		return rights.Allows(access, keys.start, keys.end)
	}
	return rights.AllowsKey(access, key)
}

// permitsQueue takes the name of a lock or an election.
func permitsQueue(rights *auth.Rights, access auth.Access, name []byte) bool {
	prefix := queuePrefix(name)
	return rights.Allows(access, prefix, client.PrefixEnd(prefix))
}
