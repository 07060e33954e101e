package httpport

import (
	"context"
	"net/http"
	"strings"
)

// IsWebSocket reports whether a request asks to open a WebSocket.
func IsWebSocket(r *http.Request) bool {
	return r.Method == http.MethodGet && strings.EqualFold(r.Header.Get("Upgrade"), "websocket")
}

// trackWebSockets lets Shutdown wait for the handlers of WebSockets, and cancel them. net/http forgets a connection
// that a handler has taken over.
func (s *Server) trackWebSockets(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !IsWebSocket(r) {
			h.ServeHTTP(w, r)
			return
		}
		if !s.streams.begin() {
			return // the connection is closed
		}
		defer s.streams.running.Done()
		ctx, cancel := context.WithCancel(r.Context())
		defer cancel()
		defer context.AfterFunc(s.closed, cancel)()
		h.ServeHTTP(w, r.WithContext(ctx))
	})
}
