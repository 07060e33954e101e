package etcdapi

// A guest is a unary service that is not etcd's, and shares the gate, the budget and the metrics of calls. With a budget of its
// own, a node could take twice the memory. Its callers get Kiloraft's statuses (api.Status), never etcd's.

import (
	"context"

	"google.golang.org/grpc"

	"github.com/kiloraft/kiloraft/api"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/server/internal/rpc"
)

// guestConfig has gRPC's bound of requests for the node's other services. Guests check and charge their own requests.
func (s *Server) guestConfig() rpc.Config {
	cfg := s.callConfig()
	cfg.Identify, cfg.Status, cfg.Serve = s.cfg.Identify, rpc.NativeStatus, notingRefusals
	cfg.Admit, cfg.OnResponse = nil, nil
	cfg.RequestBytesMax = func(string) int { return api.PeerFrameBytesMax }
	return cfg
}

// Guests returns a registrar for unary services that are not etcd's. It is used before the gRPC server serves. Their handlers
// return the errors of package client as they are.
func (s *Server) Guests(target grpc.ServiceRegistrar) grpc.ServiceRegistrar {
	return s.guests.Registrar(target)
}

// Reserve counts rows, and further bytes, against the budget until the call of ctx ends. A guest returns its error as it is, and only
// if the call has written nothing.
func (s *Server) Reserve(ctx context.Context, bytes int, rows ...client.KeyValue) error {
	return rpc.Reserve(ctx, bytes+rowBytes(rows...))
}

// ReserveScanSlot waits until the connection of a guest's call may read many keys. The guest calls release after the cluster's answer.
func (s *Server) ReserveScanSlot(ctx context.Context) (release func(), err error) {
	return rpc.ReserveScanSlot(ctx)
}
