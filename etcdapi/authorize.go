package etcdapi

// Invariant: a handler gets a request only if its caller may touch every key that the request could, whichever branches it takes.
//
// rpc.Table has decided who may call the method. This file decides by what the request names (walk.go).

import (
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/protobuf/proto"

	"github.com/kiloraft/kiloraft/access/auth"
	"github.com/kiloraft/kiloraft/rpc/audit"
	"github.com/kiloraft/kiloraft/rpc/authn"
)

// deny records that the caller of ctx lacks a right, and returns the error for it.
func deny(ctx context.Context, method string, request proto.Message) error {
	authn.FromContext(ctx).Record(ctx, audit.Event{Kind: audit.Refusal, Action: method, Request: request, Err: rpctypes.ErrGRPCPermissionDenied})
	return rpctypes.ErrGRPCPermissionDenied
}

// permits reports whether rights suffice for a request.
func permits(rights *auth.Rights, request proto.Message) bool {
	if rights.IsRoot() {
		return true
	}
	permitted := true
	forUsers := walk(request, auth.Then, func(o auth.Operation) { permitted = permitted && rights.Permits(o) })
	return forUsers && permitted
}

// permitsWatch reports whether rights suffice to create a watch.
func permitsWatch(rights *auth.Rights, q *pb.WatchCreateRequest) bool {
	return rights.Permits(onKeys(auth.Read, watchKey(q), q.RangeEnd, 0))
}
