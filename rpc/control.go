package rpc

// The node's own services (Cluster, Admin, Peer and health) take the path of all calls, too: gRPC by itself would read and decode a
// unary request of 64 MiB before anybody has looked at its caller. They do not share the budget of etcd's API. Operators and other
// nodes need them most when clients have used that up.

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kiloraft/kiloraft/api"
	"github.com/kiloraft/kiloraft/rpc/admission"
	"github.com/kiloraft/kiloraft/rpc/authn"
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

// Control is a grpc.ServiceRegistrar for the node's own services. Their callers get Kiloraft's statuses.
type Control struct {
	grpc.ServiceRegistrar
	*Server
}

// NewControl returns a Control that adds services to target.
func NewControl(target grpc.ServiceRegistrar, cfg ControlConfig) *Control {
	common, privileged := admission.NewBudget(controlBudgetBytes), admission.NewBudget(controlBudgetBytes)
	s := NewServer(Config{
		Identify: cfg.Admit, RequestBytesMax: cfg.RequestBytesMax, Intercept: cfg.Intercept, Status: controlStatus,
		Budget: func(ctx context.Context) *admission.Budget {
			if cfg.Privileged(ctx) {
				return privileged
			}
			return common
		},
	})
	return &Control{s.Registrar(target), s}
}

func controlStatus(c *Call, err error) error {
	if err == ErrMalformed {
		return errControlMalformed
	}
	return NativeStatus(c, err)
}
