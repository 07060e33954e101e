package etcdapi

import (
	"context"
	"net"

	"google.golang.org/grpc/peer"

	"github.com/kiloraft/kiloraft/internal/memory"
	"github.com/kiloraft/kiloraft/internal/refusals"
	"github.com/kiloraft/kiloraft/server/internal/rpc/admission"
)

const (
	// crampedBytesMin lets one connection make the largest request.
	crampedBytesMin = 48 << 20
	// watchBudgetBytesMax keeps the node's router within the subscriptions that package feed allows one client.
	watchBudgetBytesMax = 256 << 20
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

// answerBytes returns the bound of an answer, and the size at which a range with a limit ends early. An answer takes twice
// its size while it is encoded. A page leaves room for its JSON.
func (c *Config) answerBytes() (answer, page int) {
	answer = int(min(2*memory.Divide(c.MemoryBytes).Calls, answerBytesMax))
	page = answer / 2
	if calls, _ := c.budgetBytes(); c.BytesMax > 0 {
		answer = min(answer, int(max(c.BytesMax, crampedBytesMin))-calls/2)
	}
	return answer, min(page, answer/4*3)
}

// Connection is the local address of a connection that tells of its end. A listener provides it, so that each connection has its
// own share of the budget.
type Connection interface {
	net.Addr
	// Closed returns a context that ends with the connection, always the same.
	Closed() context.Context
}

// connectionOf returns Connection.Closed for a call. All connections of another kind count as one.
func connectionOf(ctx context.Context) context.Context {
	if p, ok := peer.FromContext(ctx); ok {
		if c, ok := p.LocalAddr.(Connection); ok {
			return c.Closed()
		}
	}
	return context.Background()
}

// Connections returns the number of open connections that have called etcd's API.
func (s *Server) Connections() int {
	_, connections := s.budget.Usage()
	return connections
}

// NewReservation returns an empty reservation for the connection of a call, in the budget of calls. It is for a transport that
// translates the call's messages. The caller closes it.
func (s *Server) NewReservation(ctx context.Context) *admission.Reservation {
	return new(s.budget.Connection(connectionOf(ctx)).NewReservation())
}

// reserve counts memory that a call holds against the node's budget, until release or the end of the handler. ctx is that of the
// call, or derived from it. The error is "too many requests" or admission.ErrAnswerTooLarge, which a call that has written
// something must not return. Messages that were sent count by themselves until they have left.
func (s *Server) reserve(ctx context.Context, bytes int) error {
	c, ok := ctx.Value(callKey{}).(*call)
	if !ok {
		return nil
	}
	if !c.collects {
		return c.memory.Reserve(bytes)
	}
	err := c.memory.ReserveAnswer(bytes)
	switch err {
	case nil:
		c.answerBytes += bytes
	case admission.ErrAnswerTooLarge:
		noteRefusal(c, refusals.AnswerTooLarge)
	}
	return err
}

// release returns bytes of reserve before the call ends. A stream does so for each message that it has sent.
func (s *Server) release(ctx context.Context, bytes int) {
	if c, ok := ctx.Value(callKey{}).(*call); ok {
		c.release(bytes)
	}
}

func (c *call) release(bytes int) {
	c.memory.Release(bytes)
	if c.collects {
		c.answerBytes -= bytes
	}
}

// newWatchReservation returns a reservation in the budget of watches for the call of ctx, whose method waits. The caller closes it.
func (s *Server) newWatchReservation(ctx context.Context) *admission.EvictableReservation {
	c := ctx.Value(callKey{}).(*call)
	return s.watchBudget.NewReservation(c.memory.Connection(), c.cancel)
}

// reserveScanSlot waits for a slot of the connection of a call. The caller calls release after the cluster's answer. It fails if the
// call has lost a right, so that its scans end.
func reserveScanSlot(ctx context.Context) (release func(), err error) {
	c, ok := ctx.Value(callKey{}).(*call)
	if !ok {
		return func() {}, nil
	}
	if release, err = c.memory.Connection().ReserveScanSlot(ctx); err != nil {
		return nil, err
	}
	if err := c.checkCaller(); err != nil {
		release()
		return nil, err
	}
	return release, nil
}
