package etcdapi

import (
	"context"

	"google.golang.org/grpc/tap"

	"github.com/kiloraft/kiloraft/internal/env/memory"
	"github.com/kiloraft/kiloraft/server/internal/rpc"
	"github.com/kiloraft/kiloraft/server/internal/rpc/admission"
)

const (
	// crampedBytesMin lets one connection make the largest request.
	crampedBytesMin = 48 << 20
	// answerBytesMax keeps a response below the 2 GiB of a message of gRPC.
	answerBytesMax = 2000 << 20
)

// budgetBytes returns the sizes of the budgets.
func (c *Config) budgetBytes() (calls, watches int) {
	b := memory.Divide(c.MemoryBytes)
	if c.BytesMax > 0 {
		most := max(c.BytesMax, crampedBytesMin)
		b.Calls, b.Watches = min(b.Calls, most), min(b.Watches, most/2)
	}
	return int(b.Calls), int(b.Watches)
}

// answerBytes returns the bound of an answer. An answer may take twice its size while it is encoded.
func (c *Config) answerBytes() int {
	answer := int(min(2*memory.Divide(c.MemoryBytes).Calls, answerBytesMax))
	if calls, _ := c.budgetBytes(); c.BytesMax > 0 {
		answer = min(answer, int(max(c.BytesMax, crampedBytesMin))-calls/2)
	}
	return answer
}

// Connections returns the number of open connections that have called etcd's API.
func (s *Server) Connections() int {
	_, connections := s.budget.Usage()
	return connections
}

// CallLimits returns the cost that may be in progress in each window for calls, by the window's name. 0 is no limit.
func (s *Server) CallLimits() map[string]float64 { return s.budget.Limits() }

// NewReservation returns an empty reservation for the connection of a call, in the budget of calls. It is for a transport that
// translates the call's messages. The caller closes it.
func (s *Server) NewReservation(ctx context.Context) *admission.Reservation {
	return s.calls.NewReservation(ctx)
}

// Shed is a handle for grpc.InTapHandle. It rejects the calls of a flood at the lowest possible cost.
func (s *Server) Shed(ctx context.Context, call *tap.Info) (context.Context, error) {
	return ctx, rpc.Shed(ctx, s.budget, call.FullMethodName)
}

// newWatchReservation returns a reservation in the budget of watches for the call of ctx, whose method waits. The caller closes it.
func (s *Server) newWatchReservation(ctx context.Context) *admission.EvictableReservation {
	c := rpc.CallOf(ctx)
	return s.watchBudget.NewReservation(c.Memory.Connection(), c.Cancel)
}
