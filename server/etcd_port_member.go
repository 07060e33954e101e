package server

// The etcd port of `kiloraft etcd` may also have Unix sockets, and sockets for metrics.

import (
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"os"
	"strings"

	"github.com/prometheus/client_golang/prometheus/promhttp"
	"google.golang.org/grpc"
	"google.golang.org/grpc/keepalive"

	"github.com/kiloraft/kiloraft/api"
	"github.com/kiloraft/kiloraft/network/certs"
	"github.com/kiloraft/kiloraft/rpc/httpport"
	"github.com/kiloraft/kiloraft/rpc/listener"
)

// etcdOptions returns api.ServerOptions, overridden by a member's flags --grpc-keepalive-*.
func (s *server) etcdOptions() []grpc.ServerOption {
	options, m := api.ServerOptions(), s.cfg.Member
	if m != nil && m.ClientPingMin > 0 {
		policy := keepalive.EnforcementPolicy{MinTime: m.ClientPingMin, PermitWithoutStream: true}
		options = append(options, grpc.KeepaliveEnforcementPolicy(policy))
	}
	if m != nil && m.PingIdle > 0 {
		pings := keepalive.ServerParameters{Time: m.PingIdle, Timeout: m.PingTimeout}
		options = append(options, grpc.KeepaliveParams(pings))
	}
	return options
}

func socketNeedsTLS(url string) bool { return strings.HasPrefix(url, "unixs:") }

// bindMemberURLs opens EtcdPortConfig.SocketURLs and MetricsURLs.
func (s *server) bindMemberURLs(plan *etcdPortPlan, all *listener.Connections) error {
	p := s.etcdPort
	for _, url := range s.cfg.EtcdPort.SocketURLs {
		_, path, _ := strings.Cut(url, ":")
		socket, err := listenUnix(strings.TrimPrefix(path, "//"))
		if err != nil {
			return fmt.Errorf("%s %s: %w", listenURLsFlag, url, err)
		}
		port := &listener.Port{Socket: socket, All: all, Callers: s.cfg.EtcdPort.callers(), Audit: s.audit}
		p.sockets = append(p.sockets, etcdSocket{port, socketNeedsTLS(url)})
	}
	for _, u := range plan.metrics {
		port, err := s.bindTo(metricsURLsFlag, u.String(), all)
		if err != nil {
			return err
		}
		p.metrics = append(p.metrics, etcdSocket{port, u.NeedsTLS()})
	}
	return nil
}

// listenUnix replaces a socket that a killed process has left.
func listenUnix(path string) (*net.UnixListener, error) {
	if info, err := os.Lstat(path); err == nil && info.Mode().Type() == fs.ModeSocket {
		if conn, err := net.Dial("unix", path); err == nil {
			_ = conn.Close()
		} else {
			_ = os.Remove(path) // or else the next call fails
		}
	}
	return net.ListenUnix("unix", &net.UnixAddr{Net: "unix", Name: path})
}

// serveMetricsURLs serves from now until the end of the process. The metrics of limits are left out: they name tenants.
func (s *server) serveMetricsURLs() {
	if len(s.etcdPort.metrics) == 0 {
		return
	}
	mux := http.NewServeMux()
	s.health.addRoutes(mux)
	mux.Handle("GET /metrics", promhttp.HandlerFor(s.metrics, promhttp.HandlerOpts{}))
	s.http.metrics = httpport.New(httpport.Config{Handler: mux, AuthInfo: certs.ForeignInfo, Log: s.log})
	for _, socket := range s.etcdPort.metrics {
		if socket.tls {
			s.http.metrics.Serve(s.etcdPort.certs.ListenHTTP(socket, s.log), s.stop)
		} else {
			s.http.metrics.Serve(certs.ListenForeignPlaintext(socket, s.log), s.stop)
		}
	}
}
