package server

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/pprof"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/kiloraft/kiloraft/internal/certs"
)

// httpHandler serves the health checks to everybody, /metrics to clients, and pprof to admins on
// loopback addresses. The gate checks every request that is not a health check.
func httpHandler(reg *prometheus.Registry, h *health, g *gate) http.Handler {
	gated := http.NewServeMux()
	gated.Handle("GET /metrics", promhttp.HandlerFor(reg, promhttp.HandlerOpts{}))
	profiles := http.NewServeMux()
	profiles.HandleFunc("/debug/pprof/", pprof.Index)
	profiles.HandleFunc("/debug/pprof/cmdline", pprof.Cmdline)
	profiles.HandleFunc("/debug/pprof/profile", pprof.Profile)
	profiles.HandleFunc("/debug/pprof/symbol", pprof.Symbol)
	profiles.HandleFunc("/debug/pprof/trace", pprof.Trace)
	gated.Handle("/debug/pprof/", g.http(admins, loopbackOnly(profiles)))

	mux := http.NewServeMux()
	mux.Handle("GET /livez", answerCheck(func(context.Context) error { return nil }))
	mux.Handle("GET /readyz", answerCheck(h.ready))
	mux.Handle("GET /healthz", answerCheck(h.ready))
	mux.Handle("/", g.http(clients, gated))
	return closeStrangers(g.secure, mux)
}

// answerCheck answers 200, or 503 with the reason.
func answerCheck(check func(context.Context) error) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "text/plain; charset=utf-8")
		if err := check(r.Context()); err != nil {
			w.WriteHeader(http.StatusServiceUnavailable)
			fmt.Fprintln(w, err)
			return
		}
		fmt.Fprintln(w, "ok")
	})
}

// closeStrangers closes the connection of a caller without a role after one answer. Otherwise
// strangerBound would close it later, perhaps in the middle of a health check.
func closeStrangers(secure bool, h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if caller, _ := certs.CallerFromTLS(r.TLS); secure && !clients.admits(caller.Identity.Role) {
			w.Header().Set("Connection", "close")
		}
		h.ServeHTTP(w, r)
	})
}

// http passes requests of callers with the needed role to h.
func (g *gate) http(need access, h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		caller, shown := certs.CallerFromTLS(r.TLS)
		if !g.secure || shown && need.admits(caller.Identity.Role) {
			h.ServeHTTP(w, r)
			return
		}
		from, _ := net.ResolveTCPAddr("tcp", r.RemoteAddr) // net/http sets an address and a port
		http.Error(w, g.refuse(from, caller, shown, r.URL.Path, need).Error(), http.StatusForbidden)
	})
}

// loopbackOnly refuses callers from other machines, because profiles show memory.
func loopbackOnly(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		host, _, err := net.SplitHostPort(r.RemoteAddr)
		if ip := net.ParseIP(host); err != nil || ip == nil || !ip.IsLoopback() {
			http.Error(w, "profiles are served to loopback addresses only", http.StatusForbidden)
			return
		}
		h.ServeHTTP(w, r)
	})
}

// httpServer serves from the start of a process until its end, so that health checks are answered
// all the time.
type httpServer struct {
	server *http.Server
	ended  chan struct{}
}

// startHTTP serves h on l. failed is called if that ends before close.
func startHTTP(l net.Listener, h http.Handler, failed func(error)) *httpServer {
	s := &httpServer{ended: make(chan struct{}),
		server: &http.Server{Handler: h, ReadHeaderTimeout: 10 * time.Second, IdleTimeout: 2 * time.Minute, MaxHeaderBytes: 64 << 10}}
	go func() {
		defer close(s.ended)
		if err := s.server.Serve(l); !errors.Is(err, http.ErrServerClosed) {
			failed(err)
		}
	}()
	return s
}

// close returns when no handler runs any more, because the caller closes next what they read.
func (s *httpServer) close() {
	grace, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	if s.server.Shutdown(grace) != nil {
		_ = s.server.Close() // a profile may still run; it reads nothing of the node
	}
	<-s.ended
}
