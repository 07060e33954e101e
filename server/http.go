package server

// The cluster port and the etcd port serve HTTP beside gRPC: etcd's API as JSON, the console, health checks and metrics. The HTTP port has
// health checks, metrics and profiles, and no keys.

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"net/url"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/status"

	"github.com/kiloraft/kiloraft/admin/profiles"
	"github.com/kiloraft/kiloraft/api"
	"github.com/kiloraft/kiloraft/network/certs"
	"github.com/kiloraft/kiloraft/rpc"
	"github.com/kiloraft/kiloraft/rpc/authn"
	"github.com/kiloraft/kiloraft/rpc/gateway"
	"github.com/kiloraft/kiloraft/rpc/httpport"
)

// httpServers has a server for each port that is bound.
type httpServers struct{ cluster, etcd, monitoring, metrics *httpport.Server }

// startHTTP starts the servers. The HTTP port answers from now until the end of the process. The other two get their connections
// from the listeners of gRPC.
func (s *server) startHTTP() {
	s.gateway = gateway.New(func(ctx context.Context) gateway.Reservation { return s.etcd.NewReservation(ctx) })
	s.openConsole()
	s.metrics.MustRegister(collector(s.health.collectLeader))
	advertised := []string{(&url.URL{Host: s.advertise}).Hostname()}
	s.http.cluster = httpport.New(httpport.Config{Handler: s.clientRoutes(advertised), AuthInfo: s.clusterAuthInfo, Log: s.log})
	if s.etcdPort != nil {
		s.http.etcd = httpport.New(httpport.Config{Handler: s.etcdRoutes(), AuthInfo: certs.ForeignInfo, Log: s.log})
		s.serveMetricsURLs()
	}
	if s.httpListener != nil {
		routes := s.monitoringRoutes(append(advertised, (&url.URL{Host: s.cfg.HTTP}).Hostname()))
		s.http.monitoring = httpport.New(httpport.Config{Handler: routes, AuthInfo: s.clusterAuthInfo, Log: s.log})
		s.http.monitoring.Serve(s.security.httpPort(s.httpListener), s.stop)
	}
}

func (s *server) clusterAuthInfo(state *tls.ConnectionState) credentials.AuthInfo {
	if caller, shown := s.security.source.Caller(state); shown {
		return caller
	}
	return nil
}

func hostsOf(urls []string) (hosts []string) {
	for _, text := range urls {
		if u, err := url.Parse(text); err == nil {
			hosts = append(hosts, u.Hostname())
		}
	}
	return hosts
}

// clientRoutes returns the routes of the cluster port or the etcd port. hosts are the names that it advertises.
func (s *server) clientRoutes(hosts []string) http.Handler {
	mux := s.commonRoutes()
	for _, prefix := range gateway.Prefixes {
		if !s.cfg.EtcdPort.NoJSON {
			mux.HandleFunc(prefix, s.serveJSON)
		}
	}
	s.addConsoleRoutes(mux, hosts)
	return httpport.SameOrigin(hosts, mux)
}

// etcdRoutes returns the routes of the etcd port.
func (s *server) etcdRoutes() http.Handler {
	hosts := hostsOf(s.etcdPort.urls)
	if s.cfg.Member == nil || !s.cfg.Member.Profiles {
		return s.clientRoutes(hosts)
	}
	mux := http.NewServeMux()
	mux.Handle("/", s.clientRoutes(hosts))
	mux.Handle("/debug/pprof/", s.security.gate().http(rpc.Clients|rpc.RootUser, profileRoutes(hosts)))
	return mux
}

func profileRoutes(hosts []string) http.Handler {
	return httpport.SameOrigin(hosts, httpport.OwnHost(hosts, profiles.Handler()))
}

// monitoringRoutes returns the routes of the HTTP port.
func (s *server) monitoringRoutes(hosts []string) http.Handler {
	g := s.security.gate()
	mux := s.commonRoutes()
	mux.Handle("/debug/pprof/", g.http(rpc.Admins, loopbackOnly(profileRoutes(hosts))))
	s.addConsoleRedirects(mux, g.http(rpc.Clients, http.NotFoundHandler()))
	return mux
}

// commonRoutes returns the routes of all ports.
func (s *server) commonRoutes() *http.ServeMux {
	mux := http.NewServeMux()
	s.health.addRoutes(mux)
	all := promhttp.HandlerFor(prometheus.Gatherers{s.metrics, s.limitMetrics}, promhttp.HandlerOpts{})
	mux.Handle("GET /metrics", s.security.gate().metrics(all, promhttp.HandlerFor(s.metrics, promhttp.HandlerOpts{})))
	return mux
}

// serveJSON passes a request to the gateway once that has its services.
func (s *server) serveJSON(w http.ResponseWriter, r *http.Request) {
	if err := s.health.started(); err != nil {
		gateway.Refuse(w, status.Error(codes.Unavailable, err.Error()))
		return
	}
	s.gateway.ServeHTTP(w, r)
}

// http passes requests of callers with the needed role to h.
func (g *gate) http(need rpc.Rule, h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, err := g.admitBy(gateway.IncomingContext(r), r.URL.Path, need); err != nil {
			http.Error(w, err.Error(), http.StatusForbidden)
			return
		}
		h.ServeHTTP(w, r)
	})
}

// metrics serves users, and callers with a certificate. A certificate need not name a user, and needs no valid copy of the
// policy: metrics are needed most when the cluster has no majority. A caller who may not list the limits gets withoutLimits.
// The client URLs of a member serve every caller, as etcd's do. Scrapers also send tokens of other systems there.
func (g *gate) metrics(all, withoutLimits http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		ctx := gateway.IncomingContext(r)
		caller := g.authenticator.ByCertificate(ctx)
		var isRoot bool
		if _, shown := caller.Certificate(); shown && callerHasRole(caller, rpc.Clients) {
			isRoot = caller.CertificateIsRoot()
		} else if g.member && caller.PortKind() == authn.EtcdPort {
			isRoot = caller.IsRootNow(ctx)
		} else {
			admitted, err := g.admitBy(ctx, r.URL.Path, rpc.Clients|rpc.AnyUser)
			if err != nil {
				gateway.Refuse(w, metricsRefusal(err))
				return
			}
			isRoot = admitted.Rights().IsRoot()
		}
		if !isRoot {
			withoutLimits.ServeHTTP(w, r)
			return
		}
		all.ServeHTTP(w, r)
	})
}

// metricsRefusal returns the status for an error of the gate. etcd has none for a scraper without a token.
func metricsRefusal(err error) error {
	if err == rpctypes.ErrGRPCUserEmpty {
		return status.Error(codes.Unauthenticated, "/metrics needs a client certificate or a user's token, because authentication is on")
	}
	return api.Status(err)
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

// close returns when no handler runs any more, because the caller closes next what they read. Only a profile may outlast it, which
// reads nothing of the node.
func (all *httpServers) close() {
	grace, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	for _, s := range []*httpport.Server{all.cluster, all.etcd, all.monitoring, all.metrics} {
		if s != nil {
			s.Shutdown(grace)
		}
	}
}
