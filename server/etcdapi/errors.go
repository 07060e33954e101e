package etcdapi

// Invariant: a write whose outcome is open is reported as Unavailable. Clients take every other code to mean that nothing was
// written.
//
// etcd's client knows an error by its whole text. So nothing is added to the text of an error that etcd has.

import (
	"context"
	"errors"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kiloraft/kiloraft/api"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/shard"
)

// errorTable pairs errors of the store with those of etcd. The first match counts.
var errorTable = []struct{ own, etcd error }{
	{client.ErrUndetermined, rpctypes.ErrGRPCTimeout}, // first: it may wrap the refusal of a later attempt
	{client.ErrCompacted, rpctypes.ErrGRPCCompacted},
	{client.ErrFutureRevision, rpctypes.ErrGRPCFutureRev},
	{client.ErrLeaseNotFound, rpctypes.ErrGRPCLeaseNotFound},
	{client.ErrLeaseExists, rpctypes.ErrGRPCLeaseExist},
	{client.ErrNotFound, rpctypes.ErrGRPCKeyNotFound},
	{client.ErrBusy, rpctypes.ErrGRPCRequestTooManyRequests},
	{client.ErrClosed, rpctypes.ErrGRPCStopped},
	{shard.ErrUnavailable, rpctypes.ErrGRPCNoLeader},
	{shard.ErrNoRevision, rpctypes.ErrGRPCNoLeader},
	{shard.ErrDropped, rpctypes.ErrGRPCLeaderChanged},
	{context.DeadlineExceeded, rpctypes.ErrGRPCTimeout},
}

// statusOf returns the gRPC status of an error that a handler returns. A status is returned as it is. An error that etcd does not
// have keeps its own text.
func statusOf(err error) error {
	if _, ok := err.(interface{ GRPCStatus() *status.Status }); ok || err == nil {
		return err
	}
	for _, e := range errorTable {
		if errors.Is(err, e.own) {
			return e.etcd
		}
	}
	if _, ok := errors.AsType[*client.DiskFullError](err); ok {
		return rpctypes.ErrGRPCNoSpace
	}
	if full, ok := errors.AsType[*client.QuotaError](err); ok {
		return limitStatus(rpctypes.ErrGRPCNoSpace, full.Prefix, full) // without an alarm, which would tell all tenants that they cannot write
	}
	if shard.RefusedInput(err) == shard.InputValue {
		return rpctypes.ErrGRPCRequestTooLarge
	}
	own := status.Convert(api.Status(err))
	if own.Code() == codes.Internal { // a write may have taken effect
		return status.Error(codes.Unavailable, own.Message())
	}
	return own.Err()
}

// limitStatus returns etcd's error for the refusal of a limit. Its text must stay as it is, so the prefix or user is in the details.
func limitStatus(etcdErr error, subject string, refusal error) error {
	violation := &errdetails.QuotaFailure_Violation{Subject: shard.FormatUserKey([]byte(subject)), Description: refusal.Error()}
	s, err := status.Convert(etcdErr).WithDetails(&errdetails.QuotaFailure{Violations: []*errdetails.QuotaFailure_Violation{violation}})
	if err != nil {
		return etcdErr
	}
	return s.Err()
}
