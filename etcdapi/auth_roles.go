package etcdapi

import (
	"context"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/kiloraft/kiloraft/access/auth"
)

func (s *authService) RoleAdd(ctx context.Context, q *pb.AuthRoleAddRequest) (*pb.AuthRoleAddResponse, error) {
	err := s.change(ctx, q, func(p *auth.Policy) error { return p.AddRole(q.Name) })
	return &pb.AuthRoleAddResponse{Header: s.authHeader()}, err
}

func (s *authService) RoleDelete(ctx context.Context, q *pb.AuthRoleDeleteRequest) (*pb.AuthRoleDeleteResponse, error) {
	err := s.change(ctx, q, func(p *auth.Policy) error { return p.DeleteRole(q.Role) })
	return &pb.AuthRoleDeleteResponse{Header: s.authHeader()}, err
}

func (s *authService) RoleGrantPermission(ctx context.Context, q *pb.AuthRoleGrantPermissionRequest) (*pb.AuthRoleGrantPermissionResponse, error) {
	err := s.change(ctx, q, func(p *auth.Policy) error {
		if q.Perm == nil {
			return rpctypes.ErrGRPCPermissionNotGiven
		}
		return p.GrantPermission(q.Name, auth.PermissionOf(q.Perm))
	})
	return &pb.AuthRoleGrantPermissionResponse{Header: s.authHeader()}, err
}

func (s *authService) RoleRevokePermission(ctx context.Context, q *pb.AuthRoleRevokePermissionRequest) (*pb.AuthRoleRevokePermissionResponse, error) {
	err := s.change(ctx, q, func(p *auth.Policy) error { return p.RevokePermission(q.Role, q.Key, q.RangeEnd) })
	return &pb.AuthRoleRevokePermissionResponse{Header: s.authHeader()}, err
}

// RoleGet is for root, and for the users who have the role.
func (s *authService) RoleGet(ctx context.Context, q *pb.AuthRoleGetRequest) (*pb.AuthRoleGetResponse, error) {
	policy, err := s.read(ctx, q, func(caller *auth.User) bool { return caller.HasRole(q.Role) })
	if err != nil {
		return nil, err
	}
	role := policy.Role(q.Role)
	if role == nil {
		return nil, rpctypes.ErrGRPCRoleNotFound
	}
	r := &pb.AuthRoleGetResponse{Header: s.authHeader()}
	if role.Name == auth.Root { // it has all keys, whatever it was granted
		r.Perm = []*authpb.Permission{{PermType: authpb.Permission_READWRITE, RangeEnd: []byte{0}}}
		return r, nil
	}
	for _, permission := range role.Permissions {
		r.Perm = append(r.Perm, permission.Proto())
	}
	return r, nil
}

func (s *authService) RoleList(ctx context.Context, q *pb.AuthRoleListRequest) (*pb.AuthRoleListResponse, error) {
	policy, err := s.read(ctx, q, nil)
	if err != nil {
		return nil, err
	}
	r := &pb.AuthRoleListResponse{Header: s.authHeader()}
	for _, role := range policy.Roles {
		r.Roles = append(r.Roles, role.Name)
	}
	return r, nil
}
