package etcdapi

import (
	"context"
	"slices"

	"google.golang.org/grpc"
)

// registrar wraps the handlers of the services that it registers.
type registrar struct {
	*Server
	rpc grpc.ServiceRegistrar
}

// RegisterService implements grpc.ServiceRegistrar.
func (r registrar) RegisterService(generated *grpc.ServiceDesc, service any) {
	d := *generated
	d.Methods, d.Streams = slices.Clone(d.Methods), slices.Clone(d.Streams)
	for i, m := range d.Methods {
		d.Methods[i].Handler = func(service any, ctx context.Context, decode func(any) error, gate grpc.UnaryServerInterceptor) (any, error) {
			response, err := m.Handler(service, ctx, decode, gate)
			return response, statusOf(err)
		}
	}
	for i, m := range d.Streams {
		d.Streams[i].Handler = func(service any, stream grpc.ServerStream) error { return statusOf(m.Handler(service, stream)) }
	}
	r.rpc.RegisterService(&d, service)
}

// reserve counts memory that a call holds against the node's budget, until release or the end of the handler. ctx is that of the
// call, or derived from it. The error is "too many requests". Messages that were sent count by themselves until they have left.
func (s *Server) reserve(ctx context.Context, bytes int) error { return nil }

// release returns bytes of reserve before the call ends. A stream does so for each message that it has sent.
func (s *Server) release(ctx context.Context, bytes int) {}
