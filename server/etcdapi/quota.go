package etcdapi

import (
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/status"

	"github.com/kiloraft/kiloraft/shard"
)

// quotaStatus returns etcd's error for a full database. Its text must stay as it is, so the prefix is in the details. No alarm is
// raised: that would tell all other tenants that they cannot write.
func quotaStatus(e *shard.QuotaError) error {
	violation := &errdetails.QuotaFailure_Violation{Subject: shard.FormatUserKey([]byte(e.Prefix)), Description: e.Error()}
	s, err := status.Convert(rpctypes.ErrGRPCNoSpace).WithDetails(&errdetails.QuotaFailure{Violations: []*errdetails.QuotaFailure_Violation{violation}})
	if err != nil {
		return rpctypes.ErrGRPCNoSpace
	}
	return s.Err()
}
