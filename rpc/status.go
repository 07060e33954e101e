package rpc

import (
	"errors"
	"fmt"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kiloraft/kiloraft/api"
	"github.com/kiloraft/kiloraft/rpc/admission"
	"github.com/kiloraft/kiloraft/shard"
)

// The errors of the path, beside those of package admission. The statuses are those for etcd's clients.
var (
	// ErrTooLarge refuses a request above the bound of its call.
	ErrTooLarge  = errors.New("the request is too large")
	ErrMalformed = status.Error(codes.InvalidArgument, "the request is malformed: it is not a protobuf message of the method's type")
	errNotOne    = status.Error(codes.InvalidArgument, "the method takes exactly one request")
	// ErrResponseDropped is Unavailable because a write may have happened, and because clients then resume their watches.
	ErrResponseDropped = status.Error(codes.Unavailable, "the request was carried out, but the node has no memory for its response; read earlier responses, or ask for less")
)

// withheldError ends a call whose response may not be sent. It has the status that says why.
type withheldError struct{ error }

func (e withheldError) GRPCStatus() *status.Status { return status.Convert(e.error) }

// NativeStatus is Config.Status for services whose callers get Kiloraft's statuses (api.Status), never etcd's.
func NativeStatus(c *Call, err error) error {
	_, withheld := err.(withheldError)
	switch {
	case withheld, err == ErrResponseDropped: // among Kiloraft's statuses Unavailable promises that nothing was written
		err = fmt.Errorf("%w: %s", shard.ErrUndetermined, status.Convert(err).Message())
	case err == ErrTooLarge: // gRPC's own code for that
		return status.Errorf(codes.ResourceExhausted, "the request has more than %d bytes; send less in one call", c.requestBytesMax)
	case err == rpctypes.ErrGRPCRequestTooManyRequests:
		err = fmt.Errorf("%w: the node has no memory for this call; make fewer or smaller calls at a time", shard.ErrBusy)
	case err == admission.ErrOverloaded:
		err = fmt.Errorf("%w: %w", shard.ErrBusy, err)
	case err == rpctypes.ErrGRPCRequestTooLarge:
		err = &shard.InvalidError{Field: "request", Reason: fmt.Sprintf("has more than %d fields; name fewer keys", requestFieldsMax)}
	}
	return api.Status(err)
}
