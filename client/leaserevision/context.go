package leaserevision

import (
	"context"

	"github.com/kiloraft/kiloraft/shard"
)

type contextKey struct{}

// ReportTo returns a context under which the client's commands about leases set *newest.
func ReportTo(ctx context.Context, newest *shard.Revision) context.Context {
	return context.WithValue(ctx, contextKey{}, newest)
}

// Report is called with the shard.LeaseResult.Newest of a command.
func Report(ctx context.Context, newest shard.Revision) {
	if target, ok := ctx.Value(contextKey{}).(*shard.Revision); ok {
		*target = newest
	}
}
