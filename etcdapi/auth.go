package etcdapi

// The gate has checked a caller against the node's copy of the policy, when the call began. The handlers check it again, against the
// policy that they read or replace. So a root whose role was revoked changes nothing, however long its call has been open.

import (
	"context"
	"crypto/rand"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kiloraft/kiloraft/access/auth"
	"github.com/kiloraft/kiloraft/rpc/audit"
	"github.com/kiloraft/kiloraft/rpc/authn"
	"github.com/kiloraft/kiloraft/rpc/await"
)

// Policy is the cluster's users and roles, as node.PolicyCopy has them.
type Policy interface {
	// Read is linearizable.
	Read(done func(*auth.View, error))
	// Change calls change, which must not block, until next has replaced current. It calls done when every node enforces the result.
	Change(change func(current *auth.View, next *auth.Policy) error, done func(*auth.Policy, error))
}

var errChangeStopped = status.Error(codes.Unavailable, "kiloraft: the node stops; the change may or may not have been made")

// authService is etcd's Auth service. auth_users.go and auth_roles.go have its other methods.
type authService struct {
	*Server
	pb.UnimplementedAuthServer
}

func (s *authService) AuthStatus(ctx context.Context, _ *pb.AuthStatusRequest) (*pb.AuthStatusResponse, error) {
	view, err := s.cfg.Authenticator.ValidView(ctx) // no read of the meta shard, which strangers could flood
	if err != nil {
		return nil, err
	}
	policy := view.Policy()
	return &pb.AuthStatusResponse{Header: s.authHeader(), Enabled: policy.Enabled, AuthRevision: policy.Revision + 1}, nil // etcd counts from 1
}

func (s *authService) Authenticate(ctx context.Context, q *pb.AuthenticateRequest) (*pb.AuthenticateResponse, error) {
	token, err := s.cfg.Authenticator.LogIn(ctx, q.Name, q.Password)
	return &pb.AuthenticateResponse{Header: s.authHeader(), Token: token}, err
}

func (s *authService) AuthEnable(ctx context.Context, q *pb.AuthEnableRequest) (*pb.AuthEnableResponse, error) {
	tokenKey := make([]byte, auth.TokenKeyBytes)
	_, _ = rand.Read(tokenKey) // never fails
	err := s.change(ctx, q, func(p *auth.Policy) error { return p.Enable(tokenKey) })
	return &pb.AuthEnableResponse{Header: s.authHeader()}, err
}

func (s *authService) AuthDisable(ctx context.Context, q *pb.AuthDisableRequest) (*pb.AuthDisableResponse, error) {
	err := s.change(ctx, q, func(p *auth.Policy) error {
		p.Disable()
		return nil
	})
	return &pb.AuthDisableResponse{Header: s.authHeader()}, err
}

// authHeader has the newest revision that the node knows without asking.
func (s *Server) authHeader() *pb.ResponseHeader {
	return s.header(s.cfg.KnownRevision())
}

// change changes the policy for a caller who is root, and records the request in the audit log.
func (s *authService) change(ctx context.Context, request any, edit func(*auth.Policy) error) error {
	caller, outcome := authn.FromContext(ctx), make(chan error, 1)
	s.cfg.Policy.Change(func(current *auth.View, next *auth.Policy) error {
		if !caller.RightsUnder(current).IsRoot() {
			return refusalUnder(current)
		}
		return edit(next)
	}, func(_ *auth.Policy, err error) { outcome <- statusOf(ctx, err) })
	var err error
	select { // not for ctx: the change goes on without its caller, and the audit log needs its outcome
	case err = <-outcome:
	case <-s.cfg.Stopping:
		err = errChangeStopped
	}
	if err == rpctypes.ErrGRPCPermissionDenied {
		recordCall(ctx, audit.Refusal, request, err)
	} else {
		recordCall(ctx, audit.Change, request, err)
	}
	return err
}

// read returns the policy if the caller is root, or a user of whom concerns reports true. concerns may be nil.
func (s *authService) read(ctx context.Context, request any, concerns func(*auth.User) bool) (*auth.Policy, error) {
	view, err := await.Result(ctx, s.cfg.Policy.Read)
	if err != nil {
		return nil, err
	}
	rights := authn.FromContext(ctx).RightsUnder(view)
	if rights.IsRoot() || rights != nil && concerns != nil && concerns(view.Policy().User(rights.User())) {
		return view.Policy(), nil
	}
	err = refusalUnder(view)
	recordCall(ctx, audit.Refusal, request, err)
	return nil, err
}

// refusalUnder returns the error for a caller who lacks a right under a policy.
func refusalUnder(view *auth.View) error {
	if !view.Policy().Enabled { // it was switched off during a user's call, and the gate decides by other rules then
		return authn.ErrRightsChanged
	}
	return rpctypes.ErrGRPCPermissionDenied
}
