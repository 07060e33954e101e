package auth

import "context"

type behalfKey struct{}

// OnBehalfOf returns a context under which a node's own client sends commands about leases for the user of some rights,
// which are not nil. For Unrestricted it returns ctx. A cluster refuses such commands from anybody but a node. From
// cluster version 16 on, puts and batches may be sent under it too, and their leases are then checked for that user.
func OnBehalfOf(ctx context.Context, r *Rights) context.Context {
	if r.user == "" {
		return ctx
	}
	return context.WithValue(ctx, behalfKey{}, r)
}

// UserOf returns the user of OnBehalfOf, or "".
func UserOf(ctx context.Context) string {
	r, _ := ctx.Value(behalfKey{}).(*Rights)
	return r.User()
}
