package connection

import (
	"context"
	"strings"
	"sync/atomic"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kiloraft/kiloraft/api"
	"github.com/kiloraft/kiloraft/api/kiloraftpb"
)

// versionCheck keeps the calls of one connection from a node that api.CheckNodeVersion refuses. It checks every
// answer to Info, and asks for one before the first other call. It also explains a call that the node lacks.
type versionCheck struct {
	passed     atomic.Bool
	hasCluster atomic.Bool // a node without one answers most calls with Unimplemented, and says why
}

var errOldNode = status.Error(codes.Unimplemented, "the node's release is too old for this command; upgrade all "+
	"nodes, then run `kiloraft upgrade finalize`")

// intercept must be the connection's first interceptor, so that its question gets the user's token.
func (v *versionCheck) intercept(
	ctx context.Context, method string, request, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker,
	options ...grpc.CallOption,
) error {
	if info, isInfo := reply.(*kiloraftpb.InfoResponse); isInfo {
		if err := invoke(ctx, method, request, info, conn, options...); err != nil {
			return err
		}
		return v.check(info)
	}
	if !v.passed.Load() && method != etcdserverpb.Auth_Authenticate_FullMethodName {
		info := new(kiloraftpb.InfoResponse)
		err := invoke(ctx, kiloraftpb.Cluster_Info_FullMethodName, &kiloraftpb.InfoRequest{}, info, conn, options...)
		switch status.Code(err) {
		case codes.OK:
			err = v.check(info)
		case codes.PermissionDenied, codes.Unimplemented:
			// A port for etcd's clients serves some commands. Otherwise the call's own refusal says more.
			v.passed.Store(true)
			err = nil
		}
		if err != nil {
			return err
		}
	}
	err := invoke(ctx, method, request, reply, conn, options...)
	if status.Code(err) == codes.Unimplemented && v.hasCluster.Load() && strings.HasPrefix(method, "/kiloraft.") {
		return errOldNode
	}
	return err
}

func (v *versionCheck) check(info *kiloraftpb.InfoResponse) error {
	err := api.CheckNodeVersion(info)
	v.passed.Store(err == nil)
	v.hasCluster.Store(info.Uninitialized == nil)
	return api.Status(err)
}
