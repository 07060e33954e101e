package admin

import (
	"context"
	"errors"
	"fmt"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"

	"github.com/kiloraft/kiloraft/access/auth"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/rpc/audit"
	"github.com/kiloraft/kiloraft/rpc/authn"
	"github.com/kiloraft/kiloraft/rpc/await"
	"github.com/kiloraft/kiloraft/shard"
)

// GrantPrivilege gives a role a privilege.
func (s *Service) GrantPrivilege(ctx context.Context, q *pb.PrivilegeRequest) (*pb.PrivilegeResponse, error) {
	return s.changePrivilege(ctx, q, (*auth.Policy).GrantPrivileges)
}

// RevokePrivilege takes a privilege from a role.
func (s *Service) RevokePrivilege(ctx context.Context, q *pb.PrivilegeRequest) (*pb.PrivilegeResponse, error) {
	return s.changePrivilege(ctx, q, (*auth.Policy).RevokePrivileges)
}

// changePrivilege checks its caller against the policy that it replaces, as etcd's calls for roles do. Like a change of
// the limits, it is acknowledged only if it precedes a fence.
func (s *Service) changePrivilege(
	ctx context.Context, q *pb.PrivilegeRequest, edit func(*auth.Policy, string, auth.Privileges) error,
) (*pb.PrivilegeResponse, error) {
	privilege, err := auth.ParsePrivilege(q.Privilege)
	if err != nil {
		return nil, invalidf("privilege", "%v", err)
	}
	if err := s.requireServing(ctx); err != nil {
		return nil, err
	}
	caller := authn.FromContext(ctx)
	r, err := await.MetaWrite(ctx, func(done func(*pb.PrivilegeResponse, error)) {
		var outcome *pb.PrivilegeResponse
		s.cfg.Node.Policy().Change(func(current *auth.View, next *auth.Policy) error {
			if !caller.RightsUnder(current).IsRoot() {
				return &shard.DeniedError{Reason: "the caller has lost the role root, which a change of privileges needs"}
			}
			err := edit(next, q.Role, privilege)
			outcome = &pb.PrivilegeResponse{
				Changed: next.Revision != current.Policy().Revision, Privileges: next.Privileges(q.Role).Names(),
			}
			return err
		}, func(_ *auth.Policy, err error) { done(outcome, err) })
	})
	switch {
	case errors.Is(err, rpctypes.ErrGRPCRoleNotFound):
		return nil, rpctypes.ErrGRPCRoleNotFound
	case errors.Is(err, auth.ErrRootHasAllPrivileges):
		return nil, invalidf("role", "root always has all privileges; to restrict a user, revoke that role from the user")
	case err != nil:
		return nil, err
	}
	if err := s.requireServing(ctx); err != nil {
		return nil, fmt.Errorf("%w: %v", shard.ErrUndetermined, err)
	}
	return r, nil
}

// requireRoot refuses a user who has come by a privilege. The gate has checked callers without a user, and the node's
// own calls have none.
func requireRoot(ctx context.Context, what string) error {
	caller := authn.FromContext(ctx)
	if caller.User() == "" || caller.Rights().IsRoot() {
		return nil
	}
	return deny(ctx, what+" needs the role root or an admin's certificate; no privilege allows it")
}

// requireReadable refuses a user who may not read all of a span of full keys. The error does not name its bounds.
func requireReadable(ctx context.Context, span shard.Span, what, advice string) error {
	caller, end := authn.FromContext(ctx), span.End[1:]
	if len(end) == 0 {
		end = nil
	}
	if caller.User() == "" || caller.Rights().Allows(auth.Read, span.Start[1:], end) {
		return nil
	}
	return deny(ctx, what+" needs the permission to read all of its keys; "+advice)
}

// deny records the refusal of the call of ctx, and returns its error.
func deny(ctx context.Context, reason string) error {
	err := &shard.DeniedError{Reason: reason}
	method, _ := grpc.Method(ctx)
	authn.FromContext(ctx).Record(ctx, audit.Event{Kind: audit.Refusal, Action: method, Err: err})
	return err
}

// ListPrivileges returns the privileges of the roles that the caller may see, by the rule of etcd's RoleGet.
func (s *Service) ListPrivileges(ctx context.Context, _ *pb.ListPrivilegesRequest) (*pb.ListPrivilegesResponse, error) {
	view, err := await.Meta(ctx, s.cfg.Node.Policy().Read)
	if err != nil {
		return nil, err
	}
	rights, policy := authn.FromContext(ctx).RightsUnder(view), view.Policy()
	if rights == nil {
		return nil, authn.ErrRightsChanged
	}
	r := &pb.ListPrivilegesResponse{}
	for _, role := range policy.Roles {
		if role.Privileges != 0 && (rights.IsRoot() || policy.User(rights.User()).HasRole(role.Name)) {
			r.Roles = append(r.Roles, &pb.RolePrivileges{Role: role.Name, Privileges: role.Privileges.Names()})
		}
	}
	return r, nil
}
