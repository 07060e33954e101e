package router

import "context"

type tentativeKey struct{}

// Tentative returns a context under which a node's own client sends its gets as polls (shard.Command.Poll), which need
// no roll call. Their results may be outdated, so they must only choose a write that checks them again.
func Tentative(ctx context.Context) context.Context {
	return context.WithValue(ctx, tentativeKey{}, true)
}

// IsTentative reports whether a context derives from one of Tentative.
func IsTentative(ctx context.Context) bool { return ctx.Value(tentativeKey{}) != nil }
