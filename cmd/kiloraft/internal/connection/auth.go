package connection

import (
	"context"
	"errors"
	"fmt"
	"strings"

	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kiloraft/kiloraft/api"
)

// ReadAuth calls a method of etcd's service Auth that changes nothing.
func ReadAuth[Q, R any](ctx context.Context, c *Conn, method func(etcdpb.AuthClient, context.Context, *Q, ...grpc.CallOption) (*R, error), request *Q) (*R, error) {
	return CallAnyEndpoint(ctx, c, func(ctx context.Context, conn *grpc.ClientConn) (*R, error) {
		return method(etcdpb.NewAuthClient(conn), ctx, request)
	})
}

// ChangeAuth calls a method of etcd's service Auth that changes users or roles.
//
// It first finds an endpoint that serves, and makes the change there alone. A change may wait for seconds after it has taken effect,
// and the next endpoint would refuse its repetition: "user name already exists".
func ChangeAuth[Q, R any](ctx context.Context, c *Conn, method func(etcdpb.AuthClient, context.Context, *Q, ...grpc.CallOption) (*R, error), request *Q) error {
	probe := func(ctx context.Context, conn *grpc.ClientConn) error {
		_, err := etcdpb.NewAuthClient(conn).AuthStatus(ctx, &etcdpb.AuthStatusRequest{})
		return err
	}
	return changeAtOneEndpoint(ctx, c, probe, func(ctx context.Context, conn *grpc.ClientConn) error {
		_, err := method(etcdpb.NewAuthClient(conn), ctx, request)
		return err
	})
}

// changeAtOneEndpoint makes a change of the policy at the first endpoint at which a probe succeeds.
func changeAtOneEndpoint(ctx context.Context, c *Conn, probe, change func(context.Context, *grpc.ClientConn) error) error {
	serving, err := CallAnyEndpoint(ctx, c, func(ctx context.Context, conn *grpc.ClientConn) (*grpc.ClientConn, error) {
		return conn, probe(ctx, conn)
	})
	if err != nil {
		return err
	}
	if c.Timeout > 0 {
		limited, cancel := context.WithTimeout(ctx, c.Timeout)
		defer cancel()
		ctx = limited
	}
	err = change(ctx, serving)
	if explained, ok := strings.CutPrefix(status.Convert(err).Message(), "kiloraft: "); ok { // the node says what has happened
		return errors.New(explained)
	}
	switch status.Code(err) {
	case codes.Unavailable, codes.DeadlineExceeded, codes.Canceled:
		return fmt.Errorf("%w; the change may have taken effect", api.Error(err))
	}
	return api.Error(err)
}
