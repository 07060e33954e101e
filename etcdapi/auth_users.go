package etcdapi

import (
	"context"
	"encoding/base64"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kiloraft/kiloraft/access/auth"
	"github.com/kiloraft/kiloraft/rpc/audit"
)

var errHashNotBase64 = status.Error(codes.InvalidArgument, "kiloraft: the hashed password must be a hash of bcrypt in base64")

// passwordRequest is a request that sets a password.
type passwordRequest interface {
	GetName() string
	GetPassword() string
	GetHashedPassword() string
}

// passwordHash returns the hash that a request sets. It is empty if the request has neither a password nor a hash. Then no login succeeds.
func (s *authService) passwordHash(ctx context.Context, q passwordRequest) (hash []byte, err error) {
	switch {
	case q.GetPassword() != "":
		hash, err = s.cfg.Authenticator.HashPassword(ctx, q.GetPassword())
	case q.GetHashedPassword() != "":
		hash, err = decodeHash(q.GetHashedPassword())
	}
	if err != nil {
		recordCall(ctx, audit.Change, q, err)
	}
	return hash, err
}

func decodeHash(encoded string) ([]byte, error) {
	hash, err := base64.StdEncoding.DecodeString(encoded)
	if err != nil {
		return nil, errHashNotBase64
	}
	return hash, auth.CheckHash(hash)
}

// setPassword is change for an edit that sets the password of the request's user.
func (s *authService) setPassword(ctx context.Context, q passwordRequest, edit func(*auth.Policy) error) error {
	return s.change(ctx, q, func(p *auth.Policy) error {
		err := edit(p)
		if err == nil {
			p.User(q.GetName()).PasswordRevision = p.Revision
		}
		return err
	})
}

func (s *authService) UserAdd(ctx context.Context, q *pb.AuthUserAddRequest) (_ *pb.AuthUserAddResponse, err error) {
	var hash []byte
	noPassword := q.GetOptions().GetNoPassword()
	if !noPassword {
		if hash, err = s.passwordHash(ctx, q); err != nil {
			return nil, err
		}
	}
	err = s.setPassword(ctx, q, func(p *auth.Policy) error { return p.AddUser(q.Name, hash, noPassword) })
	return &pb.AuthUserAddResponse{Header: s.authHeader()}, err
}

func (s *authService) UserChangePassword(ctx context.Context, q *pb.AuthUserChangePasswordRequest) (*pb.AuthUserChangePasswordResponse, error) {
	hash, err := s.passwordHash(ctx, q)
	if err != nil {
		return nil, err
	}
	err = s.setPassword(ctx, q, func(p *auth.Policy) error { return p.SetPassword(q.Name, hash) })
	return &pb.AuthUserChangePasswordResponse{Header: s.authHeader()}, err
}

func (s *authService) UserDelete(ctx context.Context, q *pb.AuthUserDeleteRequest) (*pb.AuthUserDeleteResponse, error) {
	err := s.change(ctx, q, func(p *auth.Policy) error { return p.DeleteUser(q.Name) })
	return &pb.AuthUserDeleteResponse{Header: s.authHeader()}, err
}

func (s *authService) UserGrantRole(ctx context.Context, q *pb.AuthUserGrantRoleRequest) (*pb.AuthUserGrantRoleResponse, error) {
	err := s.change(ctx, q, func(p *auth.Policy) error { return p.GrantRole(q.User, q.Role) })
	return &pb.AuthUserGrantRoleResponse{Header: s.authHeader()}, err
}

func (s *authService) UserRevokeRole(ctx context.Context, q *pb.AuthUserRevokeRoleRequest) (*pb.AuthUserRevokeRoleResponse, error) {
	err := s.change(ctx, q, func(p *auth.Policy) error { return p.RevokeRole(q.Name, q.Role) })
	return &pb.AuthUserRevokeRoleResponse{Header: s.authHeader()}, err
}

// UserGet is for root, and for the user itself.
func (s *authService) UserGet(ctx context.Context, q *pb.AuthUserGetRequest) (*pb.AuthUserGetResponse, error) {
	policy, err := s.read(ctx, q, func(caller *auth.User) bool { return caller.Name == q.Name })
	if err != nil {
		return nil, err
	}
	user := policy.User(q.Name)
	if user == nil {
		return nil, rpctypes.ErrGRPCUserNotFound
	}
	return &pb.AuthUserGetResponse{Header: s.authHeader(), Roles: user.Roles}, nil
}

func (s *authService) UserList(ctx context.Context, q *pb.AuthUserListRequest) (*pb.AuthUserListResponse, error) {
	policy, err := s.read(ctx, q, nil)
	if err != nil {
		return nil, err
	}
	r := &pb.AuthUserListResponse{Header: s.authHeader()}
	for _, user := range policy.Users {
		r.Users = append(r.Users, user.Name)
	}
	return r, nil
}
