package server

import (
	"log/slog"
	"net"
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"github.com/kiloraft/kiloraft/api"
	"github.com/kiloraft/kiloraft/network/certs"
	"github.com/kiloraft/kiloraft/node"
	"github.com/kiloraft/kiloraft/rpc"
	"github.com/kiloraft/kiloraft/rpc/audit"
	"github.com/kiloraft/kiloraft/rpc/authn"
	"github.com/kiloraft/kiloraft/rpc/listener"
	"github.com/kiloraft/kiloraft/shard"
)

// security protects a node's ports and connections: by certificates or, in plaintext, by the
// restriction to loopback addresses.
type security struct {
	source        *certs.Source  // nil: plaintext
	secret        *clusterSecret // nil unless the source is one
	members       *authn.Members // nil without Config.Peers
	refusals      *certs.Refusals
	authenticator *authn.Authenticator
	log           *slog.Logger
	hold          foundingHold
	policy        atomic.Pointer[node.PolicyCopy] // nil until the node serves
	member        bool                            // the node was started by etcd's flags
}

// openSecurity loads the node's certificates. They must be valid for the advertised address.
// certsDir "": plaintext.
func openSecurity(certsDir, advertise string, auditLog *audit.Log, log *slog.Logger) (*security, error) {
	s := &security{authenticator: authn.New(auditLog), refusals: certs.NewRefusals(log), log: log}
	if certsDir == "" {
		return s, nil
	}
	host, _, err := net.SplitHostPort(advertise)
	if err != nil {
		return nil, &shard.InvalidError{Field: "--advertise", Reason: err.Error()}
	}
	if s.source, err = certs.OpenNode(certsDir, host, log); err != nil {
		return nil, err
	}
	log.Info("certificates loaded", "folder", certsDir, "identity", s.source.Identity(), "until", s.source.Expires())
	return s, nil
}

// secure reports whether there are certificates.
func (s *security) secure() bool { return s.source != nil }

// credentials returns the credentials for connections to other nodes.
func (s *security) credentials() credentials.TransportCredentials {
	if s.source == nil {
		return certs.Plaintext()
	}
	return s.source.ClientCredentials()
}

// serverOptions returns the options of the gRPC server, including the check of callers.
func (s *security) serverOptions() []grpc.ServerOption {
	// The timeout covers the time from the connection to the first HTTP/2 frame.
	options := append(api.ServerOptions(), rpc.CodecOption(), grpc.ConnectionTimeout(certs.HandshakeTimeout))
	if s.secure() {
		options = append(options, bufferOptions(true)...)
	} else { // the large write buffer saves system calls for the pages of native scans
		options = append(options, grpc.ReadBufferSize(16<<10))
	}
	if s.source != nil {
		options = append(options, grpc.Creds(s.source.ServerCredentials()))
	}
	return append(options, s.gate().options()...)
}

func (s *security) gate() *gate {
	return &gate{secure: s.secure(), source: s.source, sharesSecret: s.secret != nil, authenticator: s.authenticator,
		refusals: s.refusals, hold: &s.hold, member: s.member, members: s.members, policy: &s.policy}
}

// grpcPort and httpPort wrap a listener so that it returns connections after their handshake. On
// gRPC's port servePeer serves the connections of other nodes for api.PeerProtocol.
func (s *security) grpcPort(l net.Listener, servePeer func(net.Conn)) net.Listener {
	others := certs.Protocols{api.PeerProtocol: func(conn net.Conn) {
		if s.gate().admitConn(conn, api.PeerProtocol, rpc.Nodes) != nil {
			_ = conn.Close()
			return
		}
		listener.ConnectionAt(conn.LocalAddr()).Admit()
		servePeer(s.recognizing(conn))
	}}
	if s.source == nil {
		return listener.NewStrangers().Bound(listener.Patient(certs.ListenPlaintext(l, others, s.log)), listener.Anybody)
	}
	return listener.NewStrangers().Bound(listener.Patient(s.source.ListenGRPC(l, others, s.log)), s.hasRole)
}

func (s *security) httpPort(l net.Listener) net.Listener {
	if s.source == nil {
		return listener.NewStrangers().Bound(certs.ListenPlaintext(l, nil, s.log), listener.Anybody)
	}
	return listener.NewStrangers().Bound(s.source.ListenHTTP(l, s.log), s.hasRole)
}

// hasRole reports whether the caller's certificate has a role in the cluster.
func (s *security) hasRole(conn net.Conn) bool {
	caller, _ := s.source.Caller(new(conn.(certs.TLSConn).ConnectionState()))
	return rpc.Clients.Admits(caller.Identity.Role)
}
