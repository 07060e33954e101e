package httpport

import (
	"context"
	"net/http"

	"google.golang.org/grpc/peer"

	"github.com/kiloraft/kiloraft/rpc/authn"
)

// IsStranger reports whether no caller on the connection of a request has been identified.
func IsStranger(ctx context.Context) bool {
	p, ok := peer.FromContext(ctx)
	if !ok {
		return false
	}
	c, ok := p.LocalAddr.(authn.Connection)
	return ok && !c.Admitted()
}

// A few bytes of HTTP/2 open a stream or a bridge, which takes about this much memory.
const (
	strangerStreamBytes = 32 << 10
	strangerBridgeBytes = 128 << 10
)

// chargeStranger calls the authn.StrangerCharger of a request's connection.
func chargeStranger(ctx context.Context, bytes int) {
	if p, ok := peer.FromContext(ctx); ok {
		if c, ok := p.LocalAddr.(authn.StrangerCharger); ok {
			c.ChargeStranger(bytes)
		}
	}
}

// dismissStrangers closes the connection of a stranger after one answer. Otherwise the port would close it later, perhaps in the
// middle of a health check.
func dismissStrangers(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if IsStranger(r.Context()) {
			w = &strangerWriter{ResponseWriter: w, ctx: r.Context()}
		}
		h.ServeHTTP(w, r)
	})
}

// strangerWriter decides when the response begins, because the request itself may identify its caller.
type strangerWriter struct {
	http.ResponseWriter
	ctx   context.Context
	began bool
}

// WriteHeader implements http.ResponseWriter.
func (w *strangerWriter) WriteHeader(code int) {
	w.began = true
	if IsStranger(w.ctx) && code != http.StatusSwitchingProtocols {
		w.Header().Set("Connection", "close")
	}
	w.ResponseWriter.WriteHeader(code)
}

// Write implements http.ResponseWriter.
func (w *strangerWriter) Write(p []byte) (int, error) {
	if !w.began {
		w.WriteHeader(http.StatusOK)
	}
	return w.ResponseWriter.Write(p)
}

// Unwrap is for http.ResponseController.
func (w *strangerWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }
