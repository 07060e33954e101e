package etcdapi

// The node's own services (Cluster, Admin, Peer and health) take the path of all calls, too: gRPC by itself would read and decode a
// unary request of 64 MiB before anybody has looked at its caller. They do not share the budget of etcd's API. Operators and other
// nodes need them most when clients have used that up.

import (
	"context"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kiloraft/kiloraft/api"
	"github.com/kiloraft/kiloraft/server/internal/authn"
	"github.com/kiloraft/kiloraft/server/internal/rpc/admission"
)

// controlBudgetBytes lets one connection have the largest response that a caller accepts.
const controlBudgetBytes = 2 * api.PeerFrameBytesMax

// errControlMalformed has the code and the words that gRPC itself has for it.
var errControlMalformed = status.Error(codes.Internal, "failed to unmarshal the request: it is not a protobuf message of the method's type")

// ControlConfig configures a Control. Its functions are called concurrently.
type ControlConfig struct {
	// Admit returns the caller if it may call a method. It is called before the request is read.
	Admit func(ctx context.Context, method string) (authn.Caller, error)
	// Privileged reports whether the caller is a node or an admin. These have a budget that clients cannot use.
	Privileged func(ctx context.Context) bool
	// RequestBytesMax returns the bound of a method's requests.
	RequestBytesMax func(method string) int
	// Intercept is called around the handlers of unary methods. The interceptors of the gRPC server are not.
	Intercept grpc.UnaryServerInterceptor
}

// Control is a grpc.ServiceRegistrar for the node's own services. Their callers get Kiloraft's statuses, like those of guests.
type Control struct {
	cfg        ControlConfig
	registrar  registrar
	privileged *admission.Budget
}

// NewControl returns a Control that adds services to rpc.
func NewControl(rpc grpc.ServiceRegistrar, cfg ControlConfig) *Control {
	c := &Control{cfg: cfg, privileged: admission.NewBudget(controlBudgetBytes)}
	s := &Server{cfg: Config{Identify: cfg.Admit}, control: c, budget: admission.NewBudget(controlBudgetBytes), monitor: monitor{calls: map[*call]time.Time{}}}
	c.registrar = registrar{Server: s, rpc: rpc, guest: true}
	return c
}

// RegisterService implements grpc.ServiceRegistrar.
func (c *Control) RegisterService(desc *grpc.ServiceDesc, service any) {
	c.registrar.RegisterService(desc, service)
}

// NewReservation is Server.NewReservation for the budget of these services.
func (c *Control) NewReservation(ctx context.Context) *admission.Reservation {
	return new(c.registrar.budgetOf(ctx).Connection(connectionOf(ctx)).NewReservation())
}

// Wait returns when the handlers of all streams have returned. Call it after the gRPC server has stopped.
func (c *Control) Wait() { c.registrar.Wait() }

// budgetOf returns the budget against which a call counts.
func (s *Server) budgetOf(ctx context.Context) *admission.Budget {
	if s.control != nil && s.control.cfg.Privileged(ctx) {
		return s.control.privileged
	}
	return s.budget
}
