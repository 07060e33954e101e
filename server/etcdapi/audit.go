package etcdapi

import (
	"context"

	"github.com/kiloraft/kiloraft/server/internal/audit"
	"github.com/kiloraft/kiloraft/server/internal/authn"
)

// recordCall puts an administrative call into the audit log. Its handler defers it, with a pointer to the error that it returns.
func recordCall(ctx context.Context, kind audit.Kind, method string, request any, err *error) {
	authn.FromContext(ctx).Record(ctx, audit.Event{Kind: kind, Action: method, Request: request, Err: *err})
}
