package httpport

import (
	"context"
	"sync/atomic"
)

// progressKey is the key of a request's progressHook in its context.
type progressKey struct{}

// progressHook belongs to a connection of HTTP/1, or to a stream of HTTP/2.
type progressHook struct{ progress atomic.Pointer[func()] }

// OnProgress has progress called whenever the client of a request has taken up to 64 KiB, until stop is called. It is
// for a handler that cannot divide its Write.
func OnProgress(ctx context.Context, progress func()) (stop func()) {
	hook, ok := ctx.Value(progressKey{}).(*progressHook)
	if !ok {
		return func() {}
	}
	hook.progress.Store(&progress)
	return func() { hook.progress.Store(nil) }
}

func (h *progressHook) addTo(ctx context.Context) context.Context {
	return context.WithValue(ctx, progressKey{}, h)
}

func (h *progressHook) noteProgress() {
	if progress := h.progress.Load(); progress != nil {
		(*progress)()
	}
}
