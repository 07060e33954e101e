package server

import (
	"context"
	"crypto/tls"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"sync/atomic"

	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kiloraft/kiloraft/api"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/network/certs"
	"github.com/kiloraft/kiloraft/node"
	"github.com/kiloraft/kiloraft/replica/usage"
	"github.com/kiloraft/kiloraft/rpc"
	"github.com/kiloraft/kiloraft/rpc/audit"
	"github.com/kiloraft/kiloraft/rpc/authn"
	"github.com/kiloraft/kiloraft/rpc/listener"
	"github.com/kiloraft/kiloraft/shard"
)

// gate checks callers against rpc.Table. On the insecure port, which is on loopback, every
// caller has every role.
type gate struct {
	secure        bool
	source        *certs.Source // nil: plaintext
	sharesSecret  bool
	member        bool
	members       *authn.Members // may be nil
	authenticator *authn.Authenticator
	refusals      *certs.Refusals
	hold          *foundingHold
	policy        *atomic.Pointer[node.PolicyCopy]
}

// clientRequestBytesMax bounds a request to the node's own services that clients may send. The largest one has a key.
const clientRequestBytesMax = 64 << 10

// control returns the registrar for the protobuf services of the node itself. It asks the gate before a request is read, and
// counts requests and responses against a budget. intercept is called around each unary handler.
func (g *gate) control(target *grpc.Server, intercept grpc.UnaryServerInterceptor) *rpc.Control {
	return rpc.NewControl(target, g.controlConfig(intercept))
}

func (g *gate) controlConfig(intercept grpc.UnaryServerInterceptor) rpc.ControlConfig {
	return rpc.ControlConfig{
		Admit: g.admit, Intercept: hidingKeys(auditingAdmins(intercept)),
		Privileged: func(ctx context.Context) bool {
			owner, _ := g.authenticator.ByCertificate(ctx).Certificate()
			return owner.Role == certs.Node || owner.Role == certs.Admin
		},
		RequestBytesMax: func(method string) int {
			if method == pb.Cluster_Usage_FullMethodName {
				return clientRequestBytesMax + usage.ContinuationBytesMax
			}
			if rpc.Table[method].Has(rpc.Clients) {
				return clientRequestBytesMax
			}
			return api.PeerFrameBytesMax
		},
	}
}

// options installs the gate as the first interceptor of a server. A unary interceptor runs after its request was decoded, so it
// only stands behind a service that was registered without control by mistake.
func (g *gate) options() []grpc.ServerOption {
	return []grpc.ServerOption{
		grpc.ChainUnaryInterceptor(func(ctx context.Context, q any, info *grpc.UnaryServerInfo, serve grpc.UnaryHandler) (any, error) {
			if _, err := g.admit(ctx, info.FullMethod); err != nil {
				return nil, api.Status(err)
			}
			return serve(ctx, q)
		}),
		grpc.ChainStreamInterceptor(func(server any, s grpc.ServerStream, info *grpc.StreamServerInfo, serve grpc.StreamHandler) error {
			if info.FullMethod == etcdpb.Watch_Watch_FullMethodName { // its handler asks the gate, and refuses as etcd does
				return serve(server, s)
			}
			if _, err := g.admit(s.Context(), info.FullMethod); err != nil {
				return api.Status(err)
			}
			r := rpc.Table[info.FullMethod]
			if r.Has(rpc.Nodes|rpc.Carries) && rpc.IsCompressed(s.Context()) { // gRPC would inflate it uncounted
				return api.Status(&shard.InvalidError{Field: "stream", Reason: "is compressed, and frames cannot be; turn compression off"})
			}
			if r.Has(rpc.Nodes) || (r.Has(rpc.Carries) && fromNode(s.Context())) {
				listener.ExpectNode(s.Context())
			}
			return serve(server, s)
		}),
	}
}

// admit returns the caller of ctx if it may call a method. Its errors are statuses, or a shard.DeniedError.
func (g *gate) admit(ctx context.Context, method string) (authn.Caller, error) {
	r := rpc.Table[method]
	// The hold comes first. A node whose founder is lost cannot confirm users either, and that error would hide the cause.
	if err := g.hold.waitIn(ctx, r); err != nil {
		return authn.Caller{}, err
	}
	if g.sharesSecret && r.Has(rpc.Introduces) { // only the cluster port has these methods
		return g.authenticator.ByCertificate(ctx), nil
	}
	return g.admitBy(ctx, method, r)
}

// errSurvivorKnowsNoUser is not Unavailable, after which etcdctl would ask again without a word.
var errSurvivorKnowsNoUser = status.Error(codes.FailedPrecondition, "kiloraft: this member cannot reach a quorum, "+
	"so it cannot check the user's permissions; save the snapshot at its peer URL with its peer certificate, or restart it "+
	"with --force-new-cluster if the others are lost")

// admitBy is admit under a rule. what is the RPC or the route.
func (g *gate) admitBy(ctx context.Context, what string, r rpc.Rule) (authn.Caller, error) {
	caller := g.authenticator.ByCertificate(ctx)
	if caller.IsClientOnPeerPort() {
		g.members.Await(ctx)
		caller = g.authenticator.ByCertificate(ctx)
	}
	if caller.IsClientOnPeerPort() && r.Has(rpc.Admins) { // as at a client URL, root takes the place of an admin
		r = r&^rpc.Admins | rpc.Clients | rpc.RootUser
	}
	if caller.PortKind() == authn.EtcdPort || caller.IsClientOnPeerPort() {
		if err := g.hold.waitOnEtcdPort(ctx, r); err != nil {
			return authn.Caller{}, err
		}
	}
	if err := checkRevoked(ctx, &caller, what, r); err != nil {
		return authn.Caller{}, err
	}
	byRole := !r.Has(rpc.Users) && !mayHavePrivilege(caller, r)
	byRole = byRole || (r.Has(rpc.UnlessInsecure) && caller.PortKind() == authn.InsecurePort)
	switch {
	case byRole && caller.PortKind() == authn.EtcdPort:
		return authn.Caller{}, g.refuseRole(ctx, caller, what, r)
	case what == api.OperationsStreamMethod && caller.IsClientOnPeerPort(): // its handler denies; see serveNobody
		return caller, nil
	case byRole:
		return caller, g.checkRole(ctx, caller, what, r)
	case r.Has(rpc.NoIdentity):
		return g.authenticator.Unidentified(ctx), g.checkRole(ctx, caller, what, r)
	case !callerHasRole(caller, rpc.Clients): // a token does not make up for a certificate without a role
		return authn.Caller{}, g.refuseRole(ctx, caller, what, r)
	}
	caller, err := caller.Identify(ctx)
	if err == authn.ErrAnonymous {
		g.refusals.Record(caller.Address(), status.Convert(err).Message())
	}
	switch {
	case status.Code(err) == codes.Unavailable && g.member && what == etcdpb.Maintenance_Snapshot_FullMethodName:
		return authn.Caller{}, errSurvivorKnowsNoUser
	case err != nil:
		return authn.Caller{}, refuseUser(ctx, caller, what, r, err)
	case caller.User() == "":
		return caller, g.checkRole(ctx, caller, what, r)
	case !r.AdmitsUser(caller.Rights()):
		return authn.Caller{}, refuseUser(ctx, caller, what, r, rpctypes.ErrGRPCPermissionDenied)
	case changesCluster(what):
		return caller, g.confirmRights(ctx, caller, what, r)
	}
	return caller, nil
}

// callerHasRole reports whether a caller has one of the roles, or is on a port that asks for none.
func callerHasRole(caller authn.Caller, need rpc.Rule) bool {
	if caller.PortKind() != authn.ClusterPort || caller.IsMember() {
		return need.Has(rpc.Roles)
	}
	owner, _ := caller.Certificate()
	return need.Admits(owner.Role)
}

func (g *gate) checkRole(ctx context.Context, caller authn.Caller, what string, need rpc.Rule) error {
	if callerHasRole(caller, need) {
		return nil
	}
	return g.refuseRole(ctx, caller, what, need)
}

// refuseRole records that a caller lacks a role, and returns the error.
func (g *gate) refuseRole(ctx context.Context, caller authn.Caller, what string, need rpc.Rule) error {
	owner, shown := caller.Certificate()
	err := roleError(owner, shown, what, need)
	if caller.IsClientOnPeerPort() {
		err = notMemberError(owner, what)
	}
	g.refusals.Record(caller.Address(), err.Reason)
	caller.Record(ctx, audit.Event{Kind: audit.Refusal, Action: what, Err: err})
	return err
}

// refuseUser records that a caller is no user, or none whom a rule admits, and returns the error. Kiloraft's own
// services explain it by a shard.DeniedError, which their clients take as final. After "invalid auth token" these log in
// again.
func refuseUser(ctx context.Context, caller authn.Caller, what string, r rpc.Rule, err error) error {
	code := status.Code(err)
	if code == codes.Unavailable || ctx.Err() != nil {
		return err
	}
	caller.Record(ctx, audit.Event{Kind: audit.Refusal, Action: what, Err: err})
	owner, _ := caller.Certificate()
	switch {
	case code == codes.Unauthenticated || !strings.HasPrefix(what, "/kiloraft."):
		return err
	case caller.IsClientOnPeerPort() && (caller.User() == "" || r.Privileges() == 0):
		return notMemberError(owner, what)
	case caller.User() != "":
		return &shard.DeniedError{Reason: lacksRightText(what, caller.User(), r)}
	case code == codes.PermissionDenied:
		return &shard.DeniedError{Reason: fmt.Sprintf("%s needs a user, because authentication is on; the certificate is of %v, which is no user's name: add that user, or log in with --user NAME", what, owner)}
	}
	return &shard.DeniedError{Reason: what + " needs a user, because authentication is on; log in with --user NAME"}
}

// admitConn is admit for a connection that speaks another protocol than gRPC.
func (g *gate) admitConn(conn net.Conn, protocol string, need rpc.Rule) error {
	if !g.secure {
		return nil
	}
	var caller certs.Info
	shown := false
	if secure, ok := conn.(*tls.Conn); ok {
		state := secure.ConnectionState()
		caller, shown = g.source.Caller(&state)
	}
	if g.members != nil && !g.members.MayBePeer(caller) {
		caller.Identity.Role = certs.Client
	}
	if shown && need.Admits(caller.Identity.Role) {
		return nil
	}
	return g.refuse(conn.RemoteAddr(), caller, shown, protocol, need)
}

// refuse is refuseRole for a caller that has no gRPC peer. shown: the caller has a certificate.
func (g *gate) refuse(from net.Addr, caller certs.Info, shown bool, what string, need rpc.Rule) error {
	err := roleError(caller.Identity, shown, what, need)
	g.refusals.Record(from, err.Reason)
	g.authenticator.RecordRefusal(context.Background(), audit.Event{Action: what, From: from, Certificate: caller.Identity, Err: err})
	return err
}

func roleError(owner certs.Identity, shown bool, what string, need rpc.Rule) *shard.DeniedError {
	whose := "no certificate was shown"
	if shown {
		whose = fmt.Sprintf("the certificate is of %v", owner)
	}
	if shown && owner.Role == certs.NoRole {
		whose += "; a client needs one " + certs.RoleHint(certs.Client, certs.Admin)
	}
	return &shard.DeniedError{Reason: fmt.Sprintf("%s %s; %s", what, need.Needs(), whose)}
}

func notMemberError(owner certs.Identity, what string) *shard.DeniedError {
	return &shard.DeniedError{Reason: fmt.Sprintf("%s is denied to the certificate of %.100q, which is not known as a "+
		"member's; use that of a running member, or a client's valid one and a user with that right (--user)",
		what, owner.Name)}
}

// checkTable panics unless the table lists exactly the RPCs of a server. A new RPC needs a
// decision about who may call it.
func (g *gate) checkTable(served *grpc.Server) {
	stale := maps.Clone(rpc.Table)
	for service, info := range served.GetServiceInfo() {
		for _, m := range info.Methods {
			method := "/" + service + "/" + m.Name
			if !rpc.Table[method].Has(rpc.Roles) {
				panic("rpc.Table does not list " + method)
			}
			delete(stale, method)
		}
	}
	if len(stale) > 0 {
		panic(fmt.Sprint("rpc.Table lists RPCs that do not exist: ", slices.Sorted(maps.Keys(stale))))
	}
}
