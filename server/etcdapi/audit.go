package etcdapi

import (
	"context"

	"github.com/kiloraft/kiloraft/server/internal/audit"
)

// recordCall puts the call of a handler's context into the audit log.
func recordCall(ctx context.Context, kind audit.Kind, request any, err error) {
	if c, ok := ctx.Value(callKey{}).(*call); ok {
		c.caller.Record(ctx, audit.Event{Kind: kind, Action: c.method.name, Request: request, Err: err})
	}
}
