package standby

import (
	"context"
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/grpc/stats"
)

// Connections counts the connections to a source. Clients reconnect and resume watches silently, so nothing else tells
// that an answer may come from a new process. A connection is counted before its first call.
type Connections struct{ made atomic.Uint64 }

// DialOption must be given to every client of the source.
func (c *Connections) DialOption() grpc.DialOption {
	return grpc.WithStatsHandler(connectionCounter{&c.made})
}

type connectionCounter struct{ made *atomic.Uint64 }

func (c connectionCounter) TagConn(ctx context.Context, _ *stats.ConnTagInfo) context.Context {
	c.made.Add(1)
	return ctx
}

func (connectionCounter) TagRPC(ctx context.Context, _ *stats.RPCTagInfo) context.Context { return ctx }
func (connectionCounter) HandleRPC(context.Context, stats.RPCStats)                       {}
func (connectionCounter) HandleConn(context.Context, stats.ConnStats)                     {}
