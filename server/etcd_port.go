package server

// The etcd port has a gRPC server of its own, with etcd's services and health alone. The services of nodes and operators are absent
// rather than refused, so no mistake in the gate exposes them. etcd's services are the same objects as on the cluster port, with one
// budget, one monitor and one set of metrics. Over HTTP the port also has the console, which reads the service Cluster for root.

import (
	"context"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kiloraft/kiloraft/api"
	"github.com/kiloraft/kiloraft/network/certs"
	"github.com/kiloraft/kiloraft/rpc"
	"github.com/kiloraft/kiloraft/rpc/listener"
	"github.com/kiloraft/kiloraft/shard"
)

// etcdPort is the port for etcd's clients. It has one socket for each URL.
type etcdPort struct {
	sockets   []etcdSocket
	metrics   []etcdSocket       // of EtcdPortConfig.MetricsURLs
	urls      []string           // advertised
	certs     *certs.ForeignPort // nil: no socket has TLS
	strangers *listener.Strangers

	rpc     *grpc.Server // nil until the node serves
	control *rpc.Control // of rpc's health service
}

type etcdSocket struct {
	*listener.Port
	tls bool
}

// newEtcdRPC returns a gRPC server for the etcd port, without services. unknown answers the calls of those that it does not get.
func (s *server) newEtcdRPC(unknown grpc.StreamHandler, more ...grpc.ServerOption) *grpc.Server {
	plaintext := slices.ContainsFunc(s.etcdPort.sockets, func(socket etcdSocket) bool { return !socket.tls })
	options := slices.Concat(s.etcdOptions(), bufferOptions(!plaintext), more)
	return grpc.NewServer(append(options, grpc.ConnectionTimeout(certs.HandshakeTimeout),
		grpc.Creds(certs.ForeignServerCredentials()),
		rpc.CodecOption(), grpc.NumStreamWorkers(callWorkers), grpc.UnknownServiceHandler(unknown))...)
}

// errNotClusterPort is an error that clients and nodes of all releases take as final.
var errNotClusterPort = api.Status(&shard.DeniedError{Reason: "this port serves etcd's clients only; Kiloraft's commands, clients and nodes need the node's --advertise address, or a member's peer address"})

func isKiloraftMethod(method string) bool { return strings.HasPrefix(method, "/kiloraft.") }

// refuseOtherService answers a call of a service that the etcd port does not have. It reads no request.
func refuseOtherService(_ any, stream grpc.ServerStream) error {
	method, _ := grpc.MethodFromServerStream(stream)
	if isKiloraftMethod(method) {
		return errNotClusterPort
	}
	return status.Errorf(codes.Unimplemented, "unknown method %.200q", method)
}

// sharing returns a registrar that adds each service to the cluster port's server and, unless p is nil, to the etcd port's.
func (p *etcdPort) sharing(cluster *grpc.Server) grpc.ServiceRegistrar {
	if p == nil {
		return cluster
	}
	return registrars{cluster, p.rpc}
}

type registrars []grpc.ServiceRegistrar

// RegisterService implements grpc.ServiceRegistrar.
func (all registrars) RegisterService(desc *grpc.ServiceDesc, service any) {
	for _, r := range all {
		r.RegisterService(desc, service)
	}
}

// serveEtcdPort starts to serve the port, whose server has etcd's services.
func (s *server) serveEtcdPort(all *errgroup.Group) {
	p := s.etcdPort
	p.control = s.security.gate().control(p.rpc, s.calls.countUnary)
	s.health.registerWith(p.rpc, p.control, s.signals)
	for _, socket := range p.sockets {
		all.Go(func() error { return serveGRPC(p.rpc, s.etcdListener(socket, socket.Port)) })
	}
}

// refuseOnEtcdPort serves the etcd port, if there is one, of a node that has no cluster yet: health checks are answered, and all other
// calls get Unavailable. Otherwise clients would wait in silence, and a liveness probe would restart the node. stop leaves the sockets open.
func (s *server) refuseOnEtcdPort() (stop func()) {
	if s.etcdPort == nil {
		return func() {}
	}
	rpc, signals := s.newEtcdRPC(s.refuseWithoutCluster), newStopSignals()
	control := s.security.gate().control(rpc,
		func(ctx context.Context, q any, _ *grpc.UnaryServerInfo, serve grpc.UnaryHandler) (any, error) {
			return serve(ctx, q)
		})
	s.health.registerWith(rpc, control, signals)
	var serving sync.WaitGroup
	for _, socket := range s.etcdPort.sockets {
		serving.Go(func() {
			lent := socket.Lend()
			defer lent.TakeBack()
			l := s.etcdListener(socket, lent)
			defer l.Close() // waits for its last Accept
			_ = rpc.Serve(l)
		})
	}
	return func() {
		close(signals.cut)
		forced := time.AfterFunc(stopGrace, s.etcdPort.closeConnections)
		defer forced.Stop()
		rpc.GracefulStop()
		serving.Wait()
		control.Wait()
	}
}

func (s *server) refuseWithoutCluster(_ any, stream grpc.ServerStream) error {
	if method, _ := grpc.MethodFromServerStream(stream); isKiloraftMethod(method) {
		return errNotClusterPort
	}
	return s.security.hold.refuse(stream,
		status.Error(codes.Unavailable, "kiloraft: the node does not serve a cluster yet; its log says what it waits for"))
}

// etcdListener returns the gRPC connections of a socket, which l accepts. Those that speak HTTP are served on the way.
func (s *server) etcdListener(socket etcdSocket, l net.Listener) net.Listener {
	if socket.tls {
		l = s.etcdPort.certs.Listen(l, s.log)
	} else {
		l = certs.ListenForeignPlaintext(l, s.log)
	}
	// A caller with a certificate is no stranger, nor is anybody while the port is open to all.
	known := func(net.Conn) bool {
		return socket.tls && s.cfg.EtcdPort.TrustedCAFile != "" || s.cfg.EtcdPort.AllowAnonymous && s.authIsOff()
	}
	return s.http.etcd.Divert(listener.WithNotice(s.etcdPort.strangers.Bound(listener.Patient(l), known)))
}

// authIsOff returns false if the node cannot tell.
func (s *server) authIsOff() bool {
	n := s.health.node.Load()
	if n == nil {
		return false
	}
	view, valid := n.Policy().View()
	return valid && !view.Policy().Enabled
}

// stop asks the port's clients to leave, and returns when their calls have ended.
func (p *etcdPort) stop() {
	p.rpc.GracefulStop()
	p.control.Wait()
}

// closeConnections ends stop. p may be nil.
func (p *etcdPort) closeConnections() {
	if p != nil {
		for _, socket := range p.sockets {
			socket.CloseConnections()
		}
	}
}

// advertised returns the port's URLs. p may be nil.
func (p *etcdPort) advertised() []string {
	if p == nil {
		return nil
	}
	return p.urls
}

// has reports whether a connection is one of this port. Either may be nil.
func (p *etcdPort) has(c *listener.Connection) bool {
	return p != nil && c != nil && slices.ContainsFunc(p.sockets, func(socket etcdSocket) bool { return socket.Port == c.Port() })
}
