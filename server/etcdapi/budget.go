package etcdapi

// The budget bounds the memory of calls: their requests, what their handlers collect, and responses that have not left.
//
// Invariants:
//   - A connection gets memory only if as much stays free as it then holds. So one takes at most half of the budget, the next one
//     half of the rest.
//   - Up to modestBytes a connection may also use a reserve beyond the budget. So many greedy ones do not stop small calls.
//   - Nobody waits for memory. Two calls that each hold half of their response would wait for each other.
//   - A closed connection holds nothing. gRPC drops its queued responses without telling.

import (
	"context"
	"net"
	"sync"
	"sync/atomic"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/peer"

	"github.com/kiloraft/kiloraft/internal/memory"
)

const (
	// crampedBytesMin lets one connection make the largest request.
	crampedBytesMin = 48 << 20
	modestBytes     = 1 << 20
	reserveBytes    = 32 << 20
)

// budgetBytes returns the sizes of the budget and of the ledger.
func (c *Config) budgetBytes() (calls, watches int) {
	b := memory.Divide(c.MemoryBytes)
	if c.BytesMax > 0 {
		most := max(c.BytesMax, crampedBytesMin)
		b.Calls, b.Watches = min(b.Calls, most), min(b.Watches, most/2)
	}
	return int(b.Calls), int(b.Watches)
}

// Connection is the local address of a connection that tells of its end. The node's listener provides it. gRPC shows handlers
// nothing else of a connection, except through a stats handler, which costs every call several allocations.
type Connection interface {
	net.Addr
	// Closed returns a context that ends with the connection.
	Closed() context.Context
}

type budget struct {
	bytesMax int

	mu     sync.Mutex // also of all shares and claims
	bytes  int
	shares map[context.Context]*share // of open connections, by Connection.Closed
}

// share is what one connection holds.
type share struct {
	budget *budget
	bytes  int
	closed bool

	watches atomic.Int64  // of all its streams
	scans   chan struct{} // has an element for each slot that is taken
}

// claim is what one call or one message holds. It is safe for concurrent use.
type claim struct {
	share *share
	bytes int
	ended bool
}

func newBudget(bytesMax int) *budget {
	return &budget{bytesMax: bytesMax, shares: map[context.Context]*share{}}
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

func (b *budget) shareOf(connection context.Context) *share {
	b.mu.Lock()
	defer b.mu.Unlock()
	if s := b.shares[connection]; s != nil {
		return s
	}
	s := &share{budget: b, scans: make(chan struct{}, scanSlots)}
	b.shares[connection] = s
	context.AfterFunc(connection, func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.bytes -= s.bytes
		s.closed = true
		delete(b.shares, connection)
	})
	return s
}

func (b *budget) usage() (bytes, connections int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.bytes, len(b.shares)
}

// grow adds bytes to the claim, or returns "too many requests".
func (c *claim) grow(bytes int) error {
	s, b := c.share, c.share.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	held, free := s.bytes+bytes, b.bytesMax-b.bytes-bytes
	fits := held <= free || held <= modestBytes && free+reserveBytes >= 0
	if !fits || c.ended || s.closed {
		return rpctypes.ErrGRPCRequestTooManyRequests
	}
	c.addLocked(bytes)
	return nil
}

// shrink returns bytes, at most all that the claim holds.
func (c *claim) shrink(bytes int) {
	c.share.budget.mu.Lock()
	defer c.share.budget.mu.Unlock()
	c.addLocked(-min(bytes, c.bytes))
}

// pass moves up to bytes to a new claim of the same share, and returns how many are missing.
func (c *claim) pass(target *claim, bytes int) (missing int) {
	c.share.budget.mu.Lock()
	defer c.share.budget.mu.Unlock()
	target.bytes = min(bytes, c.bytes)
	c.bytes -= target.bytes
	return bytes - target.bytes
}

// end returns all that the claim holds, for good. It may be called again.
func (c *claim) end() {
	c.share.budget.mu.Lock()
	defer c.share.budget.mu.Unlock()
	c.addLocked(-c.bytes)
	c.ended = true
}

func (c *claim) addLocked(bytes int) {
	c.bytes += bytes
	if s := c.share; !s.closed {
		s.bytes += bytes
		s.budget.bytes += bytes
	}
}

// reserve counts memory that a call holds against the node's budget, until release or the end of the handler. ctx is that of the
// call, or derived from it. The error is "too many requests", which a call that has written something must not return. Messages
// that were sent count by themselves until they have left.
func (s *Server) reserve(ctx context.Context, bytes int) error {
	if c, ok := ctx.Value(callKey{}).(*call); ok {
		return c.memory.grow(bytes)
	}
	return nil
}

// release returns bytes of reserve before the call ends. A stream does so for each message that it has sent.
func (s *Server) release(ctx context.Context, bytes int) {
	if c, ok := ctx.Value(callKey{}).(*call); ok {
		c.memory.shrink(bytes)
	}
}

// Connections returns the number of open connections that have called etcd's API.
func (s *Server) Connections() int {
	_, connections := s.budget.usage()
	return connections
}
