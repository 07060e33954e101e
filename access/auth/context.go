package auth

import "context"

type (
	behalfKey    struct{}
	ownerlessKey struct{}
)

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

// Ownerless returns the context of a restore or an import. Under it a client may renew and revoke shared leases, and
// it grants leases without an owner. That needs root, and a grant needs cluster version 5.
func Ownerless(ctx context.Context) context.Context {
	return context.WithValue(ctx, ownerlessKey{}, true)
}

// IsOwnerless reports whether a context is one of Ownerless.
func IsOwnerless(ctx context.Context) bool { return ctx.Value(ownerlessKey{}) != nil }
