package connection

import (
	"context"
	"errors"
	"maps"
	"slices"

	"google.golang.org/grpc"

	"github.com/kiloraft/kiloraft/client"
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

// sparesMax is small, because the endpoints share the time of a call.
const sparesMax = 2

// DialWithSpares is Dial for work that takes long, and must outlive the nodes at its endpoints. The last endpoints are other nodes
// that a client knows. A call lasts until its context ends.
func DialWithSpares(t Target, c *client.Client) (*Conn, error) {
	spares := slices.DeleteFunc(slices.Sorted(maps.Values(c.Router().NodeAddresses())), func(address string) bool {
		return slices.Contains(t.Endpoints, address) || t.CheckPlaintext(address) != nil
	})
	t.Endpoints, t.Timeout = slices.Concat(t.Endpoints, spares[:min(len(spares), sparesMax)]), 0
	return Dial(t)
}
