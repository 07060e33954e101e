package etcdapi

// Invariant: a write whose outcome is open is reported as Unavailable. Clients take every other code to mean that nothing was
// written.
//
// etcd's client knows an error by its whole text. So nothing is added to the text of an error that etcd has.

import (
	"context"
	"errors"
	"fmt"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kiloraft/kiloraft/access/auth"
	"github.com/kiloraft/kiloraft/access/ratelimit"
	"github.com/kiloraft/kiloraft/api"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/etcd/member"
	"github.com/kiloraft/kiloraft/rpc"
	"github.com/kiloraft/kiloraft/rpc/admission"
	"github.com/kiloraft/kiloraft/rpc/authn"
	"github.com/kiloraft/kiloraft/shard"
)

// errorTable pairs errors of the store with those of etcd. The first match counts.
var errorTable = []struct{ own, etcd error }{
	{client.ErrUndetermined, rpctypes.ErrGRPCTimeout}, // first: it may wrap the refusal of a later attempt
	{rpc.ErrTooLarge, rpctypes.ErrGRPCRequestTooLarge},
	{client.ErrCompacted, rpctypes.ErrGRPCCompacted},
	{client.ErrFutureRevision, rpctypes.ErrGRPCFutureRev},
	{client.ErrLeaseNotFound, rpctypes.ErrGRPCLeaseNotFound},
	{client.ErrLeaseExists, rpctypes.ErrGRPCLeaseExist},
	{client.ErrNotFound, rpctypes.ErrGRPCKeyNotFound},
	{admission.ErrOverloaded, rpctypes.ErrGRPCRequestTooManyRequests},
	{client.ErrBusy, rpctypes.ErrGRPCRequestTooManyRequests},
	{client.ErrClosed, rpctypes.ErrGRPCStopped},
	{shard.ErrUnavailable, rpctypes.ErrGRPCNoLeader},
	{shard.ErrNoRevision, rpctypes.ErrGRPCNoLeader},
	{shard.ErrDropped, rpctypes.ErrGRPCLeaderChanged},
	{context.DeadlineExceeded, rpctypes.ErrGRPCTimeout},
	{member.ErrBadURLs, rpctypes.ErrGRPCMemberBadURLs},
	{member.ErrURLExists, rpctypes.ErrGRPCPeerURLExist},
	{member.ErrNotFound, rpctypes.ErrGRPCMemberNotFound},
	{member.ErrTooManyLearners, rpctypes.ErrGRPCTooManyLearners},
	{member.ErrNotLearner, rpctypes.ErrGRPCMemberNotLearner},
	{member.ErrNotInSync, rpctypes.ErrGRPCLearnerNotReady},
	{member.ErrLastVoter, rpctypes.ErrGRPCMemberNotEnoughStarted},
	{member.ErrNoMajority, rpctypes.ErrGRPCUnhealthy},
	{member.ErrNotLeader, rpctypes.ErrGRPCNotLeader},
	{member.ErrBadTransferee, rpctypes.ErrGRPCBadLeaderTransferee},
}

// statusOf returns the gRPC status of an error that a handler returns. A status is returned as it is. An error that etcd does not
// have keeps its own text, as far as the caller of ctx may know it.
func statusOf(ctx context.Context, err error) error {
	if _, ok := err.(interface{ GRPCStatus() *status.Status }); ok || err == nil {
		return err
	}
	if refusal, ok := errors.AsType[*ratelimit.Refusal](err); ok {
		return limitStatus(rpctypes.ErrGRPCRequestTooManyRequests, refusal.Prefix+refusal.User, refusal)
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
		own = status.New(codes.Unavailable, own.Message())
	}
	if !mayKnowCauses(ctx) {
		return concealed(err, own.Code())
	}
	return own.Err()
}

// mayKnowCauses reports whether the caller of ctx may get the text of any error of the node's client. That client has
// all rights. Its errors may name a key or the border of a shard, or tell the size of a stored value.
func mayKnowCauses(ctx context.Context) bool {
	return authn.FromContext(ctx).Rights().Allows(auth.Read, nil, nil)
}

// becauseOf returns the text of a cause in parentheses after a space, or "" if the caller of ctx may not know it.
func becauseOf(ctx context.Context, cause error) string {
	if !mayKnowCauses(ctx) {
		return ""
	}
	return fmt.Sprintf(" (%v)", cause)
}

// concealed returns what a caller that may not know causes learns of an error that etcd does not have. What is not
// known to be free of stored data keeps only its code.
func concealed(err error, code codes.Code) error {
	invalid, isInvalid := errors.AsType[*shard.InvalidError](err)
	denied, isDenied := errors.AsType[*shard.DeniedError](err)
	text := "kiloraft: the cluster has not served the request; a user who may read all keys gets the reason"
	switch {
	case shard.RefusedInput(err) == shard.InputBatch:
		text = "kiloraft: the request is too large to be atomic; divide it"
	case isInvalid: // of the caller's own input
		return api.Status(invalid)
	case isDenied:
		return api.Status(denied)
	}
	for _, plain := range []error{shard.ErrRestoring, shard.ErrStandby, shard.ErrTooManyLeases, context.Canceled} {
		if errors.Is(err, plain) {
			return api.Status(plain)
		}
	}
	return status.Error(code, text)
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
