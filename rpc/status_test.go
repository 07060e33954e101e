package rpc

import (
	"errors"
	"testing"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kiloraft/kiloraft/api"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/rpc/authn"
	"github.com/kiloraft/kiloraft/shard"
)

// For etcd's clients Unavailable means that a write may have happened, and for Kiloraft's that it has not.
func TestNativeStatus(t *testing.T) {
	for _, test := range []struct {
		err, cause error
		code       codes.Code
	}{
		{&client.OpError{Err: shard.ErrUndetermined}, shard.ErrUndetermined, codes.Unknown},
		{ErrResponseDropped, shard.ErrUndetermined, codes.Unknown},
		{withheldError{authn.ErrRightsChanged}, shard.ErrUndetermined, codes.Unknown},
		{shard.ErrUnavailable, shard.ErrUnavailable, codes.Unavailable},
		{rpctypes.ErrGRPCRequestTooManyRequests, shard.ErrBusy, codes.ResourceExhausted},
	} {
		if got := NativeStatus(&Call{}, test.err); status.Code(got) != test.code || !errors.Is(api.Error(got), test.cause) {
			t.Errorf("%v: %v, want %v for %v", test.err, got, test.code, test.cause)
		}
	}
}
