package connection

import (
	"context"
	"errors"

	"google.golang.org/grpc"
)

// Repeating returns c for a generated client of unary calls, which are made as by CallAnyEndpoint. So a call may take effect at one
// endpoint, and be repeated at the next.
func (c *Conn) Repeating() grpc.ClientConnInterface { return repeating{c} }

type repeating struct{ *Conn }

func (r repeating) Invoke(ctx context.Context, method string, request, response any, options ...grpc.CallOption) error {
	_, err := CallAnyEndpoint(ctx, r.Conn, func(ctx context.Context, conn *grpc.ClientConn) (*struct{}, error) {
		return nil, conn.Invoke(ctx, method, request, response, options...)
	})
	return err
}

func (repeating) NewStream(context.Context, *grpc.StreamDesc, string, ...grpc.CallOption) (grpc.ClientStream, error) {
	return nil, errors.ErrUnsupported
}
