package etcdapi

// A guest is a unary service that is not etcd's, and shares the gate, the budget and the metrics of calls. With a budget of its
// own, a node could take twice the memory. Its callers get Kiloraft's statuses (api.Status), never etcd's.

import (
	"context"
	"fmt"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/status"

	"github.com/kiloraft/kiloraft/api"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/shard"
)

// guestRequestBytesMax is gRPC's bound for the node's other services.
const guestRequestBytesMax = api.PeerFrameBytesMax

// Guests returns a registrar for unary services that are not etcd's. It is used before the gRPC server serves. Their handlers
// return the errors of package client as they are.
func (s *Server) Guests(rpc grpc.ServiceRegistrar) grpc.ServiceRegistrar {
	return registrar{Server: s, rpc: rpc, guest: true}
}

// Reserve counts rows, and further bytes, against the budget until the call of ctx ends. A guest returns its error as it is, and only
// if the call has written nothing.
func (s *Server) Reserve(ctx context.Context, bytes int, rows ...client.KeyValue) error {
	return s.reserve(ctx, bytes+rowBytes(rows...))
}

// ReserveScanSlot waits until the connection of a guest's call may read many keys. The guest calls release after the cluster's answer.
func (s *Server) ReserveScanSlot(ctx context.Context) (release func(), err error) {
	return reserveScanSlot(ctx)
}

// withheld returns the error of a call whose response may not be sent, for the status that says why.
func (c *call) withheld(why error) error {
	if c.method.guest { // among Kiloraft's statuses Unavailable promises that nothing was written
		return fmt.Errorf("%w: %s", shard.ErrUndetermined, status.Convert(why).Message())
	}
	return why
}

// guestStatus returns the status for an error of a guest's handler, or of the path to it.
func guestStatus(err error) error {
	switch err {
	case rpctypes.ErrGRPCRequestTooManyRequests:
		err = fmt.Errorf("%w: the node has no memory for this call; make fewer or smaller calls at a time", shard.ErrBusy)
	case rpctypes.ErrGRPCRequestTooLarge:
		err = &shard.InvalidError{Field: "request", Reason: fmt.Sprintf("has more than %d fields; name fewer keys", requestFieldsMax)}
	case errResponseDropped: // among Kiloraft's statuses Unavailable promises that nothing was written
		err = fmt.Errorf("%w: %s", shard.ErrUndetermined, status.Convert(err).Message())
	}
	return api.Status(err)
}
