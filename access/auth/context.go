package auth

import "context"

type behalfKey struct{}

// OnBehalfOf returns a context under which a node's own client sends commands about leases for the user of some rights, which are not
// nil. For Unrestricted it returns ctx. A cluster refuses such commands from anybody but a node.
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
