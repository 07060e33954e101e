package rpc

import (
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// ErrNotSent is gRPC's former error for a call that never left the client. etcd's Go client compares the whole text,
// and then repeats even a write. So only a call that has not begun may get it.
var ErrNotSent = status.Error(codes.Unavailable, "there is no connection available")
