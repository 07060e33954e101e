package server

import (
	"errors"
	"net"
	"slices"

	"google.golang.org/grpc"

	"github.com/kiloraft/kiloraft/rpc"
	"github.com/kiloraft/kiloraft/rpc/authn"
	"github.com/kiloraft/kiloraft/rpc/listener"
)

// bind opens the ports. It runs first, so a port in use does not spend an incarnation.
func (s *server) bind() error {
	plan, err := s.cfg.planEtcdPort()
	if err != nil {
		return err
	}
	limit := descriptorLimit()
	tables, connections := shareDescriptors(limit)
	logLowLimit(s.log, limit, tables, connections)
	s.tablesOpenMax, s.connections = tables, listener.NewConnections(connections, s.cfg.strangerBytes(), s.log)
	flag := "--listen"
	if s.cfg.Member != nil {
		flag = "--listen-peer-urls"
	}
	if s.listener, err = s.bindTo(flag, s.cfg.Listen, s.connections); err != nil {
		return err
	}
	if s.advertise, err = advertisedAddress(s.cfg.Advertise, s.cfg.Listen, s.listener.Addr()); err != nil {
		return err
	}
	if s.security, err = openSecurity(s.cfg.CertsDir, s.advertise, s.audit, s.log); err != nil {
		return err
	}
	s.security.member, s.health.member = s.cfg.Member != nil, s.cfg.Member != nil
	s.security.authenticator.NoTokens = s.cfg.Member != nil && s.cfg.Member.NoTokens
	s.security.authenticator.ElectionTimeout = s.cfg.electionTimeout()
	if s.cfg.Peers != nil {
		s.security.members = authn.NewMembers(s.security.authenticator, s.advertise, rpc.BetweenNodes)
		s.listener.Callers.Members = s.security.members
		s.listener.Callers.CommonNameIsUser = s.cfg.EtcdPort.ClientCertAuth
		if err := s.security.trustPeers(*s.cfg.Peers); err != nil {
			return err
		}
	}
	if err := s.bindHTTP(); err != nil || plan == nil {
		return err
	}
	return s.bindEtcdPort(plan, s.connections.Split()) // etcd's clients cannot evict the cluster port's half
}

func (s *server) bindHTTP() (err error) {
	if s.cfg.HTTP != "" {
		s.httpListener, err = s.bindTo("--http", s.cfg.HTTP, s.connections)
	}
	if err != nil && s.cfg.HTTPOptional {
		s.log.Warn("cannot open the --http port; continuing without its health checks and metrics", "err", err)
		s.cfg.HTTP = ""
		return nil
	}
	return err
}

func (s *server) bindTo(flag, address string, all *listener.Connections) (*listener.Port, error) {
	l, err := listen(flag, address)
	if err == nil && s.cfg.Insecure {
		if err = checkLoopbackListener(flag, l); err != nil {
			_ = l.Close()
		}
	}
	if err != nil {
		return nil, err
	}
	callers := authn.Port{Kind: authn.ClusterPort}
	if s.cfg.Insecure {
		callers.Kind = authn.InsecurePort
	}
	return &listener.Port{Socket: l.(listener.Socket), All: all, Callers: callers, Audit: s.audit}, nil
}

// listeners returns the sockets of all ports that are bound.
func (s *server) listeners() []*listener.Port {
	all := []*listener.Port{s.listener, s.httpListener}
	if s.etcdPort != nil {
		for _, socket := range slices.Concat(s.etcdPort.sockets, s.etcdPort.metrics) {
			all = append(all, socket.Port)
		}
	}
	return slices.DeleteFunc(all, func(l *listener.Port) bool { return l == nil })
}

// bufferOptions replaces the buffers of api.ServerOptions, which are too large for thousands of clients. A connection
// always holds its read buffer. Write buffers are pooled, but an event for all watchers takes one for each.
func bufferOptions(tls bool) []grpc.ServerOption {
	if tls { // TLS buffers what it reads, and makes a system call for each 16 KiB that it writes
		return []grpc.ServerOption{grpc.ReadBufferSize(1 << 10), grpc.WriteBufferSize(16 << 10)}
	}
	return []grpc.ServerOption{grpc.ReadBufferSize(4 << 10), grpc.WriteBufferSize(32 << 10)}
}

// serveGRPC returns nil when the server is stopped.
func serveGRPC(rpc *grpc.Server, l net.Listener) error {
	if err := rpc.Serve(l); !errors.Is(err, grpc.ErrServerStopped) {
		return err
	}
	return nil
}
