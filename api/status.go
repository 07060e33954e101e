package api

import (
	"context"
	"errors"
	"io"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/shard"
)

const (
	// A status is sent in HTTP/2 headers, whose size is bounded: messages are cut, and details
	// that do not fit are left out.
	statusTextBytesMax   = 2 << 10
	statusDetailBytesMax = 64 << 10
	// encodedSplitKeys is the field of shard.InputSplitKeys in a detail from a node of Kiloraft 0.14.0.
	encodedSplitKeys = "--at"
)

// Status returns the gRPC status for an error that a handler returns. An error of package
// shard's closed set is in its details, from which Error restores it on the other side. A status
// is returned as it is, and errors of contexts get their gRPC codes. All others are internal.
func Status(err error) error {
	if err == nil {
		return nil
	}
	// A wrapped status does not count: an error of the closed set may wrap it, and decides the
	// code.
	if s, ok := err.(interface{ GRPCStatus() *status.Status }); ok {
		return s.GRPCStatus().Err()
	}
	code, closed := codeOf(err)
	st := status.New(code, cut(err.Error()))
	if !closed {
		return st.Err()
	}
	if detailed, detailErr := st.WithDetails(&kiloraftpb.ErrorDetail{Error: detailOf(err)}); detailErr == nil {
		st = detailed
	}
	return st.Err()
}

// codeOf returns the gRPC code of an error, for clients that do not read the details. closed
// reports whether the details contain the error itself.
//
// Generic clients and proxies retry Unavailable by themselves. Only errors after which nothing
// was done have that code.
func codeOf(err error) (code codes.Code, closed bool) {
	var invalid *shard.InvalidError
	var notLeader *shard.NotLeaderError
	var wrongShard *shard.WrongShardError
	var denied *shard.DeniedError
	var notReady *shard.NotReadyError
	var noCluster *shard.NoClusterError
	var diskFull *shard.DiskFullError
	switch {
	case errors.Is(err, shard.ErrUndetermined):
		// Before all others: it may wrap the refusal of a later attempt, which says nothing
		// about the earlier ones.
		return codes.Unknown, true
	case errors.As(err, &denied):
		return codes.PermissionDenied, true
	case errors.As(err, &invalid), errors.Is(err, shard.ErrMalformed):
		return codes.InvalidArgument, true
	case errors.As(err, &notLeader), errors.As(err, &noCluster), errors.Is(err, shard.ErrUnavailable), errors.Is(err, shard.ErrNoRevision),
		errors.Is(err, shard.ErrRestoring), errors.Is(err, shard.ErrStandby):
		return codes.Unavailable, true
	case errors.As(err, &wrongShard), errors.Is(err, shard.ErrDropped), errors.Is(err, shard.ErrConflict):
		return codes.Aborted, true // route or begin again, then repeat
	case errors.Is(err, shard.ErrBusy), errors.As(err, &diskFull), errors.As(err, new(*shard.QuotaError)):
		return codes.ResourceExhausted, true
	case errors.Is(err, shard.ErrStopped):
		return codes.DataLoss, true
	case errors.Is(err, shard.ErrFutureRevision), errors.Is(err, shard.ErrCompacted):
		return codes.OutOfRange, true
	case errors.Is(err, shard.ErrLeaseExists):
		return codes.AlreadyExists, true
	case errors.Is(err, shard.ErrTooManyLeases):
		return codes.ResourceExhausted, true
	case errors.Is(err, shard.ErrLeaseNotFound):
		return codes.NotFound, true
	case errors.As(err, &notReady):
		return codes.FailedPrecondition, true
	case errors.Is(err, shard.ErrSpansShards), errors.Is(err, shard.ErrRangeTooWide):
		return codes.FailedPrecondition, true // other keys work
	case errors.Is(err, context.Canceled):
		return codes.Canceled, false
	case errors.Is(err, context.DeadlineExceeded):
		return codes.DeadlineExceeded, false
	}
	return codes.Internal, true
}

// detailOf returns the encoding of err. If it does not fit, descriptors, which are hints, are left
// out, and messages are cut.
func detailOf(err error) []byte {
	if errors.Is(err, shard.ErrUndetermined) && !errors.As(err, new(*shard.OutcomeLostError)) {
		err = shard.ErrUndetermined
	}
	b := shard.AppendError(nil, err)
	if len(b) <= statusDetailBytesMax {
		return b
	}
	var wrongShard *shard.WrongShardError
	if errors.As(err, &wrongShard) {
		return shard.AppendError(nil, &shard.WrongShardError{Shard: wrongShard.Shard})
	}
	var invalid *shard.InvalidError
	if errors.As(err, &invalid) {
		return shard.AppendError(nil, &shard.InvalidError{Field: cut(invalid.Field), Reason: cut(invalid.Reason)})
	}
	var notReady *shard.NotReadyError
	if errors.As(err, &notReady) {
		return shard.AppendError(nil, &shard.NotReadyError{Shard: notReady.Shard, Reason: cut(notReady.Reason)})
	}
	return shard.AppendError(nil, &shard.InternalError{Reason: cut(err.Error())})
}

// cut bounds a message, and makes it valid UTF-8, which gRPC requires.
func cut(s string) string {
	if len(s) > statusTextBytesMax {
		s = s[:statusTextBytesMax] + "…"
	}
	return strings.ToValidUTF8(s, "?")
}

// Error returns the error that the other side gave to Status: errors.Is and errors.As find the
// same error of the closed set, and the message is the same. A status without details is from gRPC
// itself, and a request that was under way may have taken effect. It becomes a RemoteError, which
// may wrap an error of package context. Other errors are returned as they are.
func Error(err error) error {
	if err == nil || err == io.EOF {
		return err
	}
	st, ok := status.FromError(err)
	if !ok {
		return err
	}
	for _, d := range st.Details() {
		detail, ok := d.(*kiloraftpb.ErrorDetail)
		if !ok {
			continue
		}
		sent, decodeErr := shard.DecodeError(detail.GetError())
		if decodeErr != nil || sent == nil {
			continue
		}
		if invalid, ok := sent.(*shard.InvalidError); ok && invalid.Field == encodedSplitKeys {
			sent = shard.InputSplitKeys.Invalidf("%s", invalid.Reason)
		}
		if sent.Error() == st.Message() {
			return sent
		}
		return &RemoteError{status: st, cause: sent}
	}
	switch st.Code() {
	case codes.Canceled:
		return &RemoteError{status: st, cause: context.Canceled}
	case codes.DeadlineExceeded:
		return &RemoteError{status: st, cause: context.DeadlineExceeded}
	}
	return &RemoteError{status: st}
}

// RemoteError is an error that another process returned over gRPC. It may wrap an error of package
// shard's closed set, or of package context.
type RemoteError struct {
	status *status.Status
	cause  error
}

// Error returns the other side's message, without gRPC's prefix.
func (e *RemoteError) Error() string {
	if m := e.status.Message(); m != "" {
		return m
	}
	return "the call failed: " + e.status.Code().String()
}

// Unwrap returns the wrapped error, or nil.
func (e *RemoteError) Unwrap() error { return e.cause }

// GRPCStatus is for package status, which gets the code from it.
func (e *RemoteError) GRPCStatus() *status.Status { return e.status }
