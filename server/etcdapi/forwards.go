package etcdapi

import (
	"google.golang.org/grpc"

	"github.com/kiloraft/kiloraft/server/internal/rpc"
)

// These names have moved to package server/internal/rpc.
type (
	// Connection is the local address of a connection that tells of its end. A listener provides it, so that each
	// connection has its own share of the budget.
	Connection = rpc.Connection
	// Control is a grpc.ServiceRegistrar for the node's own services.
	Control = rpc.Control
	// ControlConfig configures a Control.
	ControlConfig = rpc.ControlConfig
)

// NewControl returns a Control that adds services to target.
func NewControl(target grpc.ServiceRegistrar, cfg ControlConfig) *Control {
	return rpc.NewControl(target, cfg)
}
