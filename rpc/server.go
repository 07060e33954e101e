package rpc

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/kiloraft/kiloraft/access/refusals"
	"github.com/kiloraft/kiloraft/rpc/admission"
	"github.com/kiloraft/kiloraft/rpc/authn"
	"github.com/kiloraft/kiloraft/rpc/calls"
)

// Config is what a group of services brings to the path of all calls. Its functions are called concurrently.
type Config struct {
	// Identify returns the caller if it may call a method. It is called before the request is read.
	Identify func(ctx context.Context, method string) (authn.Caller, error)
	// Budget returns the budget against which a call counts.
	Budget func(context.Context) *admission.Budget
	// RequestBytesMax returns the bound of a method's requests.
	RequestBytesMax func(method string) int
	// Status returns the status for an error of a handler, or of the path to it.
	Status func(*Call, error) error

	// The other fields may be nil.

	// Serve is called around the handling of each call that Identify has admitted.
	Serve func(c *Call, handle func(*Call) error) error
	// Admit returns an error unless a decoded request may reach its handler.
	Admit func(c *Call, request proto.Message) error
	// Intercept is called around the handlers of unary methods. The interceptors of the gRPC server are not.
	Intercept grpc.UnaryServerInterceptor
	// OnResponse is told of each response that is sent, with the size of its encoding.
	OnResponse func(c *Call, response proto.Message, size int)
	// Durations returns the histogram for the seconds of a method's calls. It is called once, after the first call. Methods
	// that wait have none.
	Durations func(*Method) prometheus.Observer
	// Calls records the calls. It needs KeysOf, which returns the keys and the access of a request.
	Calls  *calls.Recorder
	KeysOf func(request proto.Message) calls.Request
	// Refusals is told of the calls that a limit refuses.
	Refusals *refusals.Log
	// Log is told of the connections that are closed. A budget with a slot for large answers needs it.
	Log *slog.Logger
	// Stopping ends the delay of refusals.
	Stopping <-chan struct{}
}

// Server serves the calls of a group of services. It is safe for concurrent use once they are registered.
type Server struct {
	cfg      Config
	methods  []*Method
	delayed  atomic.Int64   // refusals that are being delayed
	handlers sync.WaitGroup // goroutines of streams
}

// Method is one RPC. Nobody changes its exported fields but its Server.
type Method struct {
	Name                 string // "/etcdserverpb.KV/Put"
	Service              string // "etcdserverpb.KV"
	Unary, ClientStreams bool
	Waits                bool // its calls may be open while no request to the cluster is
	Lasting              bool // see the rule Lasting

	Ended [codes.Unauthenticated + 1]atomic.Uint64 // calls, by code

	Started, ReceivedBytes, SentBytes atomic.Uint64

	ofAuth          bool // of the Auth service, whose handlers check the caller against the policy that they read
	shape           requestShape
	requestBytesMax int
	handle          func(*Call) error
}

// NewServer returns a server without services.
func NewServer(cfg Config) *Server {
	if cfg.Serve == nil {
		cfg.Serve = func(c *Call, handle func(*Call) error) error { return handle(c) }
	}
	return &Server{cfg: cfg}
}

// Registrar returns a registrar that wraps the handlers of its services, and adds these to target.
func (s *Server) Registrar(target grpc.ServiceRegistrar) grpc.ServiceRegistrar {
	return registrar{s, target}
}

// Methods returns all that were registered.
func (s *Server) Methods() []*Method { return s.methods }

// NewReservation returns an empty reservation for the connection of a call. It is for a transport that translates the
// call's messages. The caller closes it.
func (s *Server) NewReservation(ctx context.Context) *admission.Reservation {
	return new(s.cfg.Budget(ctx).Connection(connectionOf(ctx)).NewReservation())
}

// Wait returns when the handlers of all streams have returned. Call it after the gRPC server has stopped.
func (s *Server) Wait() { s.handlers.Wait() }

// counting returns the handler of a method, which keeps its metrics and its records.
func (s *Server) counting(m *Method) grpc.StreamHandler {
	durations := sync.OnceValue(func() prometheus.Observer { return s.cfg.Durations(m) })
	return func(_ any, stream grpc.ServerStream) error {
		m.Started.Add(1)
		c := &Call{Context: stream.Context(), Method: m, server: s, stream: stream, requestBytesMax: m.requestBytesMax}
		c.record.Begin(s.cfg.Calls, m.Name[1:], m.kind())
		err := s.serveCall(c)
		code := status.Code(err)
		m.Ended[code].Add(1)
		took := c.record.End(stream.Context(), code)
		if s.cfg.Durations != nil && !m.Waits {
			durations().Observe(took.Seconds())
		}
		return err
	}
}

type registrar struct {
	*Server
	target grpc.ServiceRegistrar
}

// RegisterService implements grpc.ServiceRegistrar. Unary methods become streams of one message each way, which is the same on the
// wire. gRPC calls no interceptor for these.
func (r registrar) RegisterService(generated *grpc.ServiceDesc, service any) {
	d := *generated
	d.Methods, d.Streams = nil, nil
	add := func(desc grpc.StreamDesc, handle func(*Call) error) {
		name, unary := "/"+d.ServiceName+"/"+desc.StreamName, !desc.ClientStreams && !desc.ServerStreams
		m := &Method{
			Name: name, Service: d.ServiceName, Unary: unary, ClientStreams: desc.ClientStreams,
			Waits: !unary || Table[name].Has(Waits), Lasting: Table[name].Has(Lasting),
			ofAuth:          d.ServiceName == pb.Auth_ServiceDesc.ServiceName,
			requestBytesMax: r.cfg.RequestBytesMax(name), shape: requestShapes[name], handle: handle,
		}
		desc.Handler = r.counting(m)
		r.methods, d.Streams = append(r.methods, m), append(d.Streams, desc)
	}
	for _, desc := range generated.Methods {
		add(grpc.StreamDesc{StreamName: desc.MethodName}, func(c *Call) (err error) {
			defer func() { c.place.Leave(c, err) }()
			response, err := desc.Handler(service, c, c.receiveOnly, r.cfg.Intercept)
			if err != nil {
				return err
			}
			return c.send(response.(proto.Message))
		})
	}
	for _, desc := range generated.Streams {
		add(desc, func(c *Call) error { return r.serveStream(c, service, desc.Handler) })
	}
	r.target.RegisterService(&d, service)
}
