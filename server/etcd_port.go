package server

// The etcd port has a gRPC server of its own, with etcd's services and health alone. The services of nodes and operators are absent
// rather than refused, so no mistake in the gate exposes them. etcd's services are the same objects as on the cluster port, with one
// budget, one monitor and one set of metrics.

import (
	"net"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kiloraft/kiloraft/api"
	"github.com/kiloraft/kiloraft/internal/certs"
	"github.com/kiloraft/kiloraft/server/etcdapi"
	"github.com/kiloraft/kiloraft/shard"
)

// etcdPort is the port for etcd's clients. It has one socket for each URL.
type etcdPort struct {
	sockets   []etcdSocket
	urls      []string           // advertised
	certs     *certs.ForeignPort // nil: no socket has TLS
	strangers *strangers

	rpc     *grpc.Server     // nil until the node serves
	control *etcdapi.Control // of rpc's health service
}

type etcdSocket struct {
	*boundedListener
	tls bool
}

// newEtcdRPC returns the gRPC server of the etcd port, without services.
func (s *server) newEtcdRPC() *grpc.Server {
	return grpc.NewServer(append(api.ServerOptions(), grpc.ConnectionTimeout(certs.HandshakeTimeout), grpc.Creds(certs.ForeignServerCredentials()),
		grpc.NumStreamWorkers(callWorkers), grpc.UnknownServiceHandler(refuseOtherService))...)
}

// refuseOtherService answers a call of a service that the etcd port does not have. It reads no request.
func refuseOtherService(_ any, stream grpc.ServerStream) error {
	method, _ := grpc.MethodFromServerStream(stream)
	if strings.HasPrefix(method, "/kiloraft.") { // clients and nodes of all releases take this error as final
		return api.Status(&shard.DeniedError{Reason: "this port serves etcd's clients only; Kiloraft's commands, clients and nodes need the node's --advertise address"})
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
		all.Go(func() error { return serveGRPC(p.rpc, http2Listener{s.http.etcd.Divert(s.etcdListener(socket))}) })
	}
}

// etcdListener returns the connections of a socket after their handshake.
func (s *server) etcdListener(socket etcdSocket) net.Listener {
	var l net.Listener
	if socket.tls {
		l = s.etcdPort.certs.Listen(socket, s.log)
	} else {
		l = certs.ListenForeignPlaintext(socket, s.log)
	}
	return s.etcdPort.strangers.bound(patientListener{l}, func(net.Conn) bool {
		flags := &s.cfg.EtcdPort
		return socket.tls && flags.TrustedCAFile != "" || flags.AllowAnonymous
	})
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
			socket.closeConnections()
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
func (p *etcdPort) has(c *connection) bool {
	return p != nil && c != nil && slices.ContainsFunc(p.sockets, func(socket etcdSocket) bool { return socket.boundedListener == c.port })
}
