package etcdapi

// Every call takes the same path: gate, budget, request, rates, handler, response, status, metrics. A usual unary call has no timer,
// goroutine or cancellable context of its own. The node's router bounds each request to the cluster instead, so a call may take as
// long as it makes progress.

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/internal/ratelimit"
	"github.com/kiloraft/kiloraft/server/internal/authn"
	"github.com/kiloraft/kiloraft/server/internal/rpc"
	"github.com/kiloraft/kiloraft/server/internal/rpc/admission"
)

// What an open call costs in stacks and in gRPC.
const (
	unaryCallBytes  = 16 << 10
	streamCallBytes = 64 << 10
)

// errNoRoom replaces "too many requests" on a lasting stream. etcd's clients open such a stream again only after Unavailable.
var errNoRoom = status.Error(codes.Unavailable, "the node has no memory for this stream at the moment; open it again")

// method is one RPC.
type method struct {
	name                 string // "/etcdserverpb.KV/Put"
	unary, clientStreams bool
	waits                bool // its calls may be open while no request to the cluster is
	lasting              bool // see rpc.Lasting
	guest                bool // not of etcd; see guest.go
	ofAuth               bool // of the Auth service, whose handlers check the caller against the policy that they read
	ofKV                 bool // of the KV service
	requestBytesMax      int
	ended                [codes.Unauthenticated + 1]atomic.Uint64 // calls, by code
}

// registrar wraps the handlers of the services that it registers.
type registrar struct {
	*Server
	rpc   grpc.ServiceRegistrar
	guest bool
}

// RegisterService implements grpc.ServiceRegistrar. Unary methods become streams of one message each way, which is the same on the
// wire. gRPC calls no interceptor for these.
func (r registrar) RegisterService(generated *grpc.ServiceDesc, service any) {
	d := *generated
	d.Methods, d.Streams = nil, nil
	add := func(desc grpc.StreamDesc, handle func(*call, grpc.ServerStream) error) {
		m := &method{name: "/" + d.ServiceName + "/" + desc.StreamName, unary: !desc.ClientStreams && !desc.ServerStreams, clientStreams: desc.ClientStreams, guest: r.guest}
		m.requestBytesMax = r.requestBytesMax(m.name)
		m.ofAuth = d.ServiceName == pb.Auth_ServiceDesc.ServiceName
		m.ofKV = d.ServiceName == pb.KV_ServiceDesc.ServiceName
		m.waits = !m.unary || rpc.Table[m.name].Has(rpc.Waits)
		m.lasting = rpc.Table[m.name].Has(rpc.Lasting)
		desc.Handler = func(_ any, stream grpc.ServerStream) error {
			err := r.serveCall(m, stream, handle)
			switch {
			case r.control != nil && err == errMalformed:
				err = errControlMalformed
			case m.guest:
				err = guestStatus(err)
			case err == rpctypes.ErrGRPCRequestTooManyRequests && m.lasting:
				err = errNoRoom
			}
			m.ended[status.Code(err)].Add(1)
			return err
		}
		r.methods, d.Streams = append(r.methods, m), append(d.Streams, desc)
	}
	var intercept grpc.UnaryServerInterceptor
	if r.control != nil {
		intercept = r.control.cfg.Intercept
	}
	for _, desc := range generated.Methods {
		add(grpc.StreamDesc{StreamName: desc.MethodName}, func(c *call, stream grpc.ServerStream) error {
			response, err := desc.Handler(service, c, c.receiveOnly, intercept)
			if err != nil {
				return err
			}
			return c.send(stream, response.(proto.Message))
		})
	}
	for _, desc := range generated.Streams {
		add(desc, func(c *call, stream grpc.ServerStream) error { return r.serveStream(c, stream, service, desc.Handler) })
	}
	r.rpc.RegisterService(&d, service)
}

func (r registrar) requestBytesMax(method string) int {
	switch {
	case r.control != nil:
		return r.control.cfg.RequestBytesMax(method)
	case r.guest:
		return guestRequestBytesMax
	}
	return requestBytesMax
}

// call is one call of a method, and the context of its handler.
type call struct {
	context.Context
	cancel          context.CancelCauseFunc // with a status; nil unless the monitor has the call
	method          *method
	caller          authn.Caller
	requestBytesMax int
	needsLeader     bool // the caller has sent hasleader
	rates           *ratelimit.Limiter
	paid            *ratelimit.Charge // nil unless a rate applies to its request
	memory          admission.Reservation
	collects        bool // its handler has called collectAnswer, and has one goroutine
	answerBytes     int  // what it has reserved since
	server          *Server
	transport       transportStream
	prefix          [5]byte // of the request that is being read: compression and size
}

type callKey struct{}

// Value implements context.Context.
func (c *call) Value(key any) any {
	switch key.(type) {
	case callKey:
		return c
	case authn.ContextKey:
		return &c.caller
	}
	return c.Context.Value(key)
}

// checkCaller returns an error if the call must neither execute a request nor send a response any more. Calls of the Auth service are
// exempt, or AuthEnable would end itself.
func (c *call) checkCaller() error {
	if c.method.ofAuth {
		return nil
	}
	return c.caller.Check(c)
}

// checkError withholds the error of a handler from a caller who has lost a right. An error tells of keys like a response, for example
// by the branch that a transaction has taken. Unavailable does not, and must not wait for a stale node once more.
func (c *call) checkError(err error) error {
	if err == nil || c.Err() != nil || status.Code(statusOf(c, err)) == codes.Unavailable {
		return err
	}
	if why := c.checkCaller(); why != nil {
		return c.withheld(why)
	}
	return err
}

// serveCall serves a call, and returns its status.
func (s *Server) serveCall(m *method, stream grpc.ServerStream, handle func(*call, grpc.ServerStream) error) error {
	ctx := stream.Context()
	caller, err := s.cfg.Identify(ctx, m.name)
	if refusesEachWatch(m.name, err) && s.cfg.Authenticator != nil {
		caller, handle = s.cfg.Authenticator.Unidentified(ctx), s.refuseWatches
	} else if err != nil {
		return statusOf(ctx, err)
	}
	c := &call{
		Context: ctx, server: s, method: m, caller: caller, requestBytesMax: m.requestBytesMax, rates: s.cfg.Rates,
		memory:      s.budgetOf(ctx).Connection(connectionOf(ctx)).NewReservation(),
		transport:   grpc.ServerTransportStreamFromContext(ctx).(transportStream),
		needsLeader: !m.guest && slices.Contains(metadata.ValueFromIncomingContext(ctx, rpctypes.MetadataRequireLeaderKey), rpctypes.MetadataHasLeader),
	}
	if caller.IsStranger() {
		end, err := caller.BeginStrangerCall(m.lasting)
		if err != nil {
			return err
		}
		defer end()
		c.requestBytesMax = min(c.requestBytesMax, authn.StrangerRequestBytesMax)
	}
	if c.transport.RecvCompress() != "" {
		_ = grpc.SetSendCompressor(ctx, encoding.Identity) // fails only after a response
	}
	bytes := streamCallBytes
	if m.unary {
		bytes = unaryCallBytes
	}
	if err := c.memory.Reserve(bytes); err != nil {
		c.noteError(err)
		return err
	}
	defer c.memory.Close()
	if m.waits || c.needsLeader {
		c.Context, c.cancel = context.WithCancelCause(ctx)
		defer c.cancel(nil)
		if err := s.monitor.add(c); err != nil {
			return err
		}
		defer s.monitor.remove(c)
	}
	if m.waits {
		defer caller.OnLoss(c.cancel)()
	}
	if err = handle(c, stream); err != nil {
		c.noteError(err)
	}
	switch err := c.checkError(s.finishRefusal(c, err)); {
	case err == nil || m.guest:
		return err
	case ctx.Err() != nil:
		return status.FromContextError(ctx.Err()).Err()
	case c.Err() != nil:
		return statusOf(c, context.Cause(c))
	default:
		return s.statusOfCall(c, err)
	}
}

// statusOfCall is statusOf, but chooses between "no leader" and "request timed out" by what the node knows and the caller expects.
func (s *Server) statusOfCall(c *call, cause error) error {
	switch err := statusOf(c, cause); {
	case c.method.clientStreams && errors.Is(cause, client.ErrBusy):
		return rpctypes.ErrGRPCTimeout // after "too many requests" etcd's client gives up its watches
	case err != rpctypes.ErrGRPCNoLeader && err != rpctypes.ErrGRPCTimeout:
		return err
	case !c.method.unary && !c.needsLeader:
		return rpctypes.ErrGRPCTimeout // after "no leader" etcd's client gives up its watches; after this it resumes them
	case s.monitor.leaderless() && !errors.Is(cause, client.ErrUndetermined):
		return rpctypes.ErrGRPCNoLeader
	default:
		return err
	}
}
