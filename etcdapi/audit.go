package etcdapi

import (
	"context"

	"github.com/kiloraft/kiloraft/rpc"
	"github.com/kiloraft/kiloraft/rpc/audit"
)

// recordCall puts the call of a handler's context into the audit log.
func recordCall(ctx context.Context, kind audit.Kind, request any, err error) {
	if c := rpc.CallOf(ctx); c != nil {
		c.Caller.Record(ctx, audit.Event{Kind: kind, Action: c.Method.Name, Request: request, Err: err})
	}
}
