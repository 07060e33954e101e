package etcdapi

import (
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/protobuf/proto"

	"github.com/kiloraft/kiloraft/access/auth"
	"github.com/kiloraft/kiloraft/etcd/member"
)

// readAllowanceBytes is by how much a request that writes no key may exceed --max-request-bytes, as in etcd.
const readAllowanceBytes = 512 << 10

// checkMemberLimits refuses a request that exceeds the limits of a member's flags, which may be nil.
func checkMemberLimits(limits *member.Limits, request proto.Message) error {
	if limits == nil {
		return nil
	}
	if txn, ok := request.(*pb.TxnRequest); ok {
		if err := checkLists(txn, limits.TxnOps, new(int)); err != nil {
			return err
		}
	}
	excess := proto.Size(request) - limits.RequestBytes
	if excess <= 0 {
		return nil
	}
	var access auth.Access
	walk(request, auth.Then, func(o auth.Operation) { access |= o.Access })
	if access&auth.Write != 0 || excess > readAllowanceBytes {
		return rpctypes.ErrGRPCRequestTooLarge
	}
	return nil
}
