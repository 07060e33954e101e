package httpport

import (
	"net"
	"net/http"

	"github.com/kiloraft/kiloraft/network/certs"
)

// connKey is the key of a request's connection in its context.
type connKey struct{}

// dismissLeaving ends a connection after the response, if its certificate is no longer valid. Otherwise package certs
// would close it in the middle of a later request. For HTTP/2, net/http turns the header into a GOAWAY.
func dismissLeaving(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if conn, _ := r.Context().Value(connKey{}).(net.Conn); certs.IsLeaving(conn) && r.Header["Upgrade"] == nil {
			w.Header().Set("Connection", "close")
		}
		h.ServeHTTP(w, r)
	})
}
