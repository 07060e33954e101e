package etcdapi

import (
	"context"
	"math"

	"google.golang.org/grpc/tap"

	"github.com/kiloraft/kiloraft/internal/env/memory"
	"github.com/kiloraft/kiloraft/rpc"
	"github.com/kiloraft/kiloraft/rpc/admission"
)

const (
	// crampedBytesMin lets one connection make the largest request.
	crampedBytesMin = 48 << 20
	// answerBytesMax is the largest message of gRPC.
	answerBytesMax = math.MaxInt32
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

// assuredAnswerBytes returns the size of an answer that is served however little memory the machine has free.
func (c *Config) assuredAnswerBytes() int {
	return c.capAnswer(2 * memory.Divide(c.MemoryBytes).Calls)
}

// measureAnswerBytes returns the size of an answer for which there is memory now, beside full caches and other calls.
// An answer may take twice its size while it is encoded.
func (c *Config) measureAnswerBytes() int {
	calls, _ := c.budgetBytes()
	return c.capAnswer((c.UsableBytes() - c.MemoryBytes - int64(calls)) / 2)
}

// capAnswer lowers the size of an answer to what gRPC can send and the container can hold.
func (c *Config) capAnswer(bytes int64) int {
	if calls, _ := c.budgetBytes(); c.BytesMax > 0 {
		bytes = min(bytes, max(c.BytesMax, crampedBytesMin)-int64(calls/2))
	}
	return int(min(bytes, answerBytesMax))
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
