package server

// Calls that change the cluster are no writes of keys, so no leader compares the policy under which their caller was
// checked. They are rare, so the node reads the policy before it lets a user make one.

import (
	"context"
	"strings"

	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kiloraft/kiloraft/rpc"
	"github.com/kiloraft/kiloraft/rpc/authn"
	"github.com/kiloraft/kiloraft/rpc/await"
)

// changesCluster reports whether a method is for admins and may change something other than users and roles. The Auth
// service checks its caller against the policy that it replaces.
func changesCluster(method string) bool {
	r := rpc.Table[method]
	switch method {
	case etcdpb.Maintenance_Snapshot_FullMethodName, etcdpb.Maintenance_Hash_FullMethodName,
		etcdpb.Maintenance_HashKV_FullMethodName:
		return false
	}
	isExport := r.Has(rpc.RootUser) && r.Has(rpc.Routine)
	return r.Has(rpc.Admins) && !isExport && !strings.HasPrefix(method, "/"+etcdpb.Auth_ServiceDesc.ServiceName+"/")
}

// confirmRights returns an error unless a rule admits a user under the meta shard's current policy.
func (g *gate) confirmRights(ctx context.Context, caller authn.Caller, method string, r rpc.Rule) error {
	policy := g.policy.Load()
	if policy == nil {
		return nil // the gate follows no node
	}
	view, err := await.Meta(ctx, policy.Read)
	switch {
	case err != nil:
		return status.Errorf(codes.Unavailable, "kiloraft: this node cannot confirm the user's rights: %v", err)
	case !view.Policy().Enabled:
		return authn.ErrRightsChanged
	case !r.AdmitsUser(caller.RightsUnder(view)):
		return refuseUser(ctx, caller, method, r, rpctypes.ErrGRPCPermissionDenied)
	}
	return nil
}
