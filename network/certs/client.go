package certs

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"syscall"
	"time"

	"google.golang.org/grpc/credentials"

	"github.com/kiloraft/kiloraft/shard"
)

// GRPC is the name of gRPC's protocol in ALPN.
const GRPC = "h2"

// ClientCredentials returns the credentials for gRPC connections to nodes. The other side must
// have a node's certificate for the host that was dialled. If either side refuses the other, the
// connection fails with a shard.DeniedError.
func (s *Source) ClientCredentials() credentials.TransportCredentials {
	return &clientCredentials{source: s, protocol: GRPC}
}

type clientCredentials struct {
	source   *Source
	given    *tls.Config // in place of source; see ConfigCredentials
	protocol string
	stranger bool // see StrangerCredentials
}

// ForProtocol returns the credentials c, of this package, for connections that speak another
// protocol than gRPC. The port of a node tells protocols apart by ALPN or, in plaintext, by the
// first line of a connection.
func ForProtocol(c credentials.TransportCredentials, protocol string) credentials.TransportCredentials {
	return c.(interface {
		forProtocol(string) credentials.TransportCredentials
	}).forProtocol(protocol)
}

func (d *clientCredentials) forProtocol(protocol string) credentials.TransportCredentials {
	return &clientCredentials{source: d.source, given: d.given, protocol: protocol}
}

// configFor returns the configuration of one connection, and the bundle that explains its errors.
func (d *clientCredentials) configFor(address string) (*tls.Config, *bundle) {
	host := address
	if h, _, err := net.SplitHostPort(address); err == nil {
		host = h
	}
	if d.given != nil {
		return completeConfig(d.given, host, d.protocol), &bundle{file: "the certificate of the tls.Config"}
	}
	b := d.source.bundle()
	config := b.clientConfig(host, d.protocol)
	if d.stranger {
		dialAsStranger(config)
	} else if b.peers != nil {
		b.dialMembers(config)
	}
	d.source.refuseRevoked(config)
	return config, b
}

func (d *clientCredentials) ClientHandshake(ctx context.Context, address string, raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	config, b := d.configFor(address)
	var rechecked *recheckedConn // nil for a program's own configuration
	if d.source != nil {
		rechecked = &recheckedConn{Conn: raw, source: d.source}
		raw = rechecked
	}
	conn := tls.Client(raw, config)
	if err := conn.HandshakeContext(ctx); err != nil {
		_ = raw.Close()
		return nil, nil, b.explain(ctx, address, d.protocol, err)
	}
	state := conn.ConnectionState()
	if state.NegotiatedProtocol != d.protocol {
		_ = raw.Close()
		return nil, nil, errOtherProtocol(address, d.protocol)
	}
	if rechecked != nil {
		rechecked.verified(state, b, x509.ExtKeyUsageServerAuth)
	}
	return &clientConn{Conn: conn, raw: rechecked, address: address, bundle: b}, infoOf(&state), nil
}

// errOtherProtocol: the other side does not know the protocol.
func errOtherProtocol(address, protocol string) error {
	if protocol == GRPC {
		return denied("the node at %s does not speak gRPC on this port", address)
	}
	return denied("the node at %s does not speak %s: it runs another version of Kiloraft", address, protocol)
}

// clientConfig returns the configuration of one connection to host.
func (b *bundle) clientConfig(host, protocol string) *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS13,
		RootCAs:    b.roots,
		ServerName: host,
		NextProtos: []string{protocol},
		// Sent to every node, so that a node that trusts another authority refuses it with a
		// reason.
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &b.cert, nil },
		VerifyConnection: func(s tls.ConnectionState) error {
			if id := IdentityOf(s.PeerCertificates[0]); id.Role != Node {
				return &roleError{id}
			}
			return nil
		},
		DynamicRecordSizingDisabled: true, // small first records only help browsers
	}
}

// roleError: the other side is not a node.
type roleError struct{ identity Identity }

func (e *roleError) Error() string {
	return fmt.Sprintf("it is of %v, and a node's is needed, %s", e.identity, RoleHint(Node))
}

func denied(format string, args ...any) error {
	return &shard.DeniedError{Reason: fmt.Sprintf(format, args...)}
}

// JoiningHeader is the beginning of what a node sends on every connection while it joins a
// cluster and does not speak TLS yet. A handshake that gets it fails without a
// shard.DeniedError, because the node will serve in a moment.
var JoiningHeader = [5]byte{'j', 'o', 'i', 'n', ':'}

// explain returns a readable error for a failed handshake.
func (b *bundle) explain(ctx context.Context, address, protocol string, err error) error {
	var verify *tls.CertificateVerificationError
	var role *roleError
	var record tls.RecordHeaderError
	var alert *net.OpError
	switch {
	case errors.As(err, &alert) && alert.Op == "remote error" && alert.Err.Error() == "tls: no application protocol":
		return errOtherProtocol(address, protocol)
	case b.peers != nil && errors.As(err, &record):
		return denied("%s does not speak TLS, as Kiloraft does on every peer URL; etcd itself may run there, "+
			"or an HTTP proxy that must forward TCP instead", address)
	case b.peers != nil && b.peers.SecretFile != "" && errors.As(err, &verify):
		return denied("the member at %s has another secret than %s: it is of another cluster, or of none yet",
			address, b.file)
	case b.peers != nil && errors.As(err, &verify):
		return denied("the certificate of the member at %s %s", address,
			problemOf(verify.Err, verify.UnverifiedCertificates[0], time.Now()))
	case errors.As(err, &verify) && len(verify.UnverifiedCertificates) > 0:
		c := verify.UnverifiedCertificates[0]
		return denied("the certificate of the node at %s %s%s", address, problemOf(verify.Err, c, time.Now()), otherPortHint(IdentityOf(c)))
	case errors.As(err, new(*revokedError)):
		return denied("cannot connect to the node at %s: %v", address, err)
	case errors.As(err, &role):
		return denied("the certificate of the node at %s cannot be used: %v%s", address, role, otherPortHint(role.identity))
	case errors.As(err, &record) && record.RecordHeader == JoiningHeader:
		return fmt.Errorf("the node at %s is still joining the cluster itself", address)
	case errors.As(err, &record) && b.roots == nil: // of ConfigCredentials
		return denied("%s does not speak TLS; leave the tls.Config out if it was started with --insecure", address)
	case errors.As(err, &record):
		return denied("%s does not speak TLS; leave --certs-dir out if it was started with --insecure", address)
	case ctx.Err() != nil:
		return fmt.Errorf("%s does not finish the TLS handshake: %w", address, ctx.Err())
	case errors.Is(err, io.EOF), errors.Is(err, syscall.ECONNRESET):
		return fmt.Errorf("%s ended the connection during the TLS handshake; does it speak TLS?", address)
	}
	if refusal := b.refused(address, err); refusal != nil {
		return refusal
	}
	return fmt.Errorf("TLS handshake with %s: %w", address, err)
}

// otherPortHint ends an error about the certificate of a port. One without a role is most likely that of a ForeignPort.
func otherPortHint(id Identity) string {
	if id.Role != NoRole {
		return ""
	}
	return "; if that is the port for etcd's clients, use the node's --advertise address instead"
}

// refused returns a shard.DeniedError if err is an alert by which the other side refuses this
// one's certificate, else nil. An internal error is the other side's own, and may pass.
func (b *bundle) refused(address string, err error) error {
	var alert *net.OpError
	if !errors.As(err, &alert) || alert.Op != "remote error" || alert.Err.Error() == "tls: internal error" {
		return nil
	}
	reason, ok := alerts[alert.Err.Error()]
	if !ok {
		reason = alert.Err.Error()
	}
	return denied("the node at %s rejected %s: %s; see its log for details", address, b.file, reason)
}

// alerts explains the alerts that package tls sends about certificates.
var alerts = map[string]string{
	"tls: unknown certificate authority": "it is not signed by an authority that the node trusts",
	"tls: expired certificate":           "it has expired or is not valid yet",
	"tls: bad certificate":               "it is not acceptable, perhaps because it is revoked",
	"tls: certificate required":          "none was shown",
}

// clientConn is a connection on which the other side may still refuse this one's certificate. In
// TLS 1.3 that happens after the handshake.
type clientConn struct {
	net.Conn
	raw     *recheckedConn // below TLS; nil without a Source
	address string
	bundle  *bundle
}

func (c *clientConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if err != nil {
		if refusal := c.bundle.refused(c.address, err); refusal != nil {
			err = refusal
		}
	}
	return n, err
}

func (d *clientCredentials) ServerHandshake(net.Conn) (net.Conn, credentials.AuthInfo, error) {
	return nil, nil, errors.New("these credentials are for clients")
}

func (d *clientCredentials) Info() credentials.ProtocolInfo {
	return credentials.ProtocolInfo{SecurityProtocol: "tls"}
}

func (d *clientCredentials) Clone() credentials.TransportCredentials { return d }

// OverrideServerName implements credentials.TransportCredentials. It is refused: the name must be
// that of the dialled address.
func (d *clientCredentials) OverrideServerName(string) error {
	return errors.New("the name of a node is that of its address")
}
