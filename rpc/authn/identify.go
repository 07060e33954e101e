package authn

import (
	"context"
	"strings"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/kiloraft/kiloraft/access/auth"
	"github.com/kiloraft/kiloraft/network/certs"
	"github.com/kiloraft/kiloraft/shard/policyseq"
)

// RoleHeader is the key of the metadata by which a node names its role on an InsecurePort.
const RoleHeader = "kiloraft-role"

// ErrAnonymous refuses a caller of an EtcdPort without AllowAnonymous. Only an operator can help it, so the node also logs it.
var ErrAnonymous = status.Error(codes.PermissionDenied, "kiloraft: authentication is off, and this port serves no caller without a certificate: "+
	"add users and run `kiloraft auth enable` on the cluster port, or start the node with --allow-anonymous")

// closedPort is the port of a connection that does not name one.
var closedPort Port

// ByCertificate returns the caller of ctx as its connection shows it. It ignores tokens and the policy, and does not block. Admins,
// nodes and all callers on an InsecurePort are unrestricted. Others have no rights.
func (a *Authenticator) ByCertificate(ctx context.Context) Caller {
	c := a.shown(ctx)
	if c.port.Kind == InsecurePort || c.hasTrustedRole() {
		c.basis = trusted
	}
	if c.port.Kind == InsecurePort || c.certificate.Role != certs.NoRole {
		c.admitConnection()
	}
	return c
}

// Unidentified returns the caller of a method that needs no identity. It has no rights, and nothing that it shows is an error. If
// Identify would accept it, its connection is admitted: after a reconnect etcd's client begins with one login for each stream.
func (a *Authenticator) Unidentified(ctx context.Context) Caller {
	c := a.ByCertificate(ctx)
	if c.IsStranger() {
		view, _ := a.view()
		_, _ = c.identify(ctx, view)
	}
	c.basis = unidentified
	return c
}

// Identify returns the caller of a call that begins. It reads the peer of ctx, and the metadata "token" or "authorization". While the
// node's copy of the policy is stale it waits, except for admins and nodes.
//
// Its errors are statuses: "user name is empty", "invalid auth token", PermissionDenied or Unavailable. With an error the Caller has
// no rights, and says who was refused.
func (a *Authenticator) Identify(ctx context.Context) (Caller, error) {
	return a.shown(ctx).Identify(ctx)
}

// Identify is Authenticator.Identify for the result of ByCertificate, and does not look at the connection again.
func (c Caller) Identify(ctx context.Context) (Caller, error) {
	shown, a := c, c.authenticator
	shown.basis = unidentified
	heard := a.heard()
	view, sequence, leased := a.held()
	c, err := shown.identify(ctx, view)
	switch {
	case c.basis == trusted, leased && (c.IsStranger() || !policyseq.Outdated(sequence, heard)):
		return c, err
	case c.IsStranger(): // gRPC buffers the request of a call that is held
		return shown, errStale
	}
	if view, err = a.ValidView(ctx); err != nil {
		return shown, err
	}
	return shown.identify(ctx, view)
}

// CertificateIsRoot reports whether the caller's certificate has root's rights, by the node's copy of the policy,
// however stale. It ignores tokens. The caller is the result of ByCertificate.
func (c Caller) CertificateIsRoot() bool {
	view, _ := c.authenticator.view()
	c.basis = unidentified
	c, _ = c.identify(context.Background(), view)
	return c.Rights().IsRoot()
}

// IsRootNow reports whether Identify would give the caller root's rights without a wait.
func (c Caller) IsRootNow(ctx context.Context) bool {
	view, valid := c.authenticator.view()
	c.basis = unidentified
	c, _ = c.identify(ctx, view)
	return valid && c.Rights().IsRoot()
}

// HasNodeRole reports whether the connection of ctx is a node's. It ignores tokens.
func HasNodeRole(ctx context.Context) bool { return shownBy(ctx).certificate.Role == certs.Node }

func (a *Authenticator) shown(ctx context.Context) Caller {
	c := shownBy(ctx)
	c.authenticator = a
	return c
}

// shownBy returns a caller without rights that has what the connection of ctx shows.
func shownBy(ctx context.Context) Caller {
	c := Caller{port: &closedPort}
	p, ok := peer.FromContext(ctx)
	if !ok {
		return c
	}
	c.address = p.Addr
	if c.connection, ok = p.LocalAddr.(Connection); ok {
		c.port = c.connection.Port()
	}
	switch info := p.AuthInfo.(type) {
	case certs.Info:
		c.certificate, c.leaf, c.hasCertificate = info.Identity, info.Leaf(), true
		if info.Doubt != nil && (c.port.Members == nil || !c.port.Members.trusts(ctx, info)) {
			c.certificate.Role = certs.Client
			if info.Doubt.RefusedAsClient {
				c.certificate.Role = certs.NoRole
			}
		}
	case credentials.TLSInfo:
		if chains := info.State.VerifiedChains; len(chains) > 0 {
			c.certificate, c.leaf, c.hasCertificate = certs.IdentityOf(chains[0][0]), chains[0][0], true
		}
	}
	if c.port.Kind != ClusterPort {
		c.certificate.Role = certs.NoRole
	}
	switch {
	case c.port.Kind == InsecurePort && claimsNodeRole(ctx):
		c.certificate.Role = certs.Node
	case c.port.Members != nil && c.certificate.Role == certs.Node && !claimsNodeRole(ctx):
		c.certificate.Role = certs.Admin
	}
	return c
}

func claimsNodeRole(ctx context.Context) bool {
	roles := metadata.ValueFromIncomingContext(ctx, RoleHeader)
	return len(roles) == 1 && roles[0] == string(certs.Node)
}

// IsMember reports whether the caller has shown the certificate of one of etcd's members, which has every role.
func (c Caller) IsMember() bool { return c.port.Members != nil && c.hasTrustedRole() }

// IsClientOnPeerPort reports whether the caller has shown a certificate at a peer URL, and is not taken for a member.
func (c Caller) IsClientOnPeerPort() bool {
	return c.hasCertificate && c.port.Members != nil && !c.hasTrustedRole()
}

// identify returns the caller with its rights under a view, and admits its connection.
func (c Caller) identify(ctx context.Context, view *auth.View) (Caller, error) {
	enabled, token := view.Policy().Enabled, ""
	if enabled {
		token = tokenOf(ctx)
	}
	switch {
	case c.IsClientOnPeerPort() && c.certificate.Role == certs.NoRole: // the client port refuses it
		return c, rpctypes.ErrGRPCPermissionDenied
	case token != "":
		checked, err := c.authenticator.checkToken(view, token)
		if err != nil {
			return c, err
		}
		c.basis, c.user = byToken, newUser(&checked.grant)
		c.user.token = checked
	case c.hasTrustedRole():
		c.basis = trusted
	case !enabled && !c.servedWhileOff():
		return c, ErrAnonymous
	case !enabled:
		c.basis = anonymous
	case c.certificate.Name == "" || !c.port.namesUsers():
		return c, rpctypes.ErrGRPCUserEmpty
	default:
		rights := view.Rights(c.certificate.Name)
		if rights == nil {
			return c, rpctypes.ErrGRPCPermissionDenied
		}
		c.basis, c.user = byCommonName, newUser(&grant{view: view, rights: rights})
	}
	c.admitConnection()
	return c, nil
}

func (c Caller) hasTrustedRole() bool {
	return c.certificate.Role == certs.Admin || c.certificate.Role == certs.Node
}

// servedWhileOff reports whether the caller may use its port while authentication is off.
func (c Caller) servedWhileOff() bool {
	return c.hasCertificate || c.port.Kind == InsecurePort || c.port.AllowAnonymous
}

// tokenOf returns the token of a call, or "".
func tokenOf(ctx context.Context) string {
	values := metadata.ValueFromIncomingContext(ctx, rpctypes.TokenFieldNameGRPC)
	if len(values) == 0 {
		values = metadata.ValueFromIncomingContext(ctx, rpctypes.TokenFieldNameSwagger)
	}
	if len(values) == 0 {
		return ""
	}
	const scheme = "Bearer "
	if token := values[0]; len(token) > len(scheme) && strings.EqualFold(token[:len(scheme)], scheme) {
		return strings.TrimSpace(token[len(scheme):])
	}
	return values[0]
}
