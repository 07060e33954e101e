package etcdimport

// A load writes all users and roles at once. Otherwise they are written by etcd's Auth service, one change at a time.
//
// Invariants:
//
//   - They are written only while authentication is off in the target. So the import neither locks itself out, nor gives anybody a
//     part of a policy.
//   - Switching it on is the last call of an import. An import never switches it off.
//   - If the source has no users and no roles, those of the target stay.

import (
	"bytes"
	"context"
	"encoding/base64"
	"errors"
	"fmt"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/status"

	"github.com/kiloraft/kiloraft/internal/auth"
	"github.com/kiloraft/kiloraft/internal/clusterversion"
)

var (
	// ErrUsers is wrapped by the errors that Config.SkipUsers avoids, also by the next three.
	ErrUsers = errors.New("the users and roles cannot be copied")
	// ErrNotFinalized: the target's cluster version has no users.
	ErrNotFinalized = fmt.Errorf("%w: the target is below cluster version %d", ErrUsers, clusterversion.V5)
	// ErrTargetAuthOn: switch it off for the import.
	ErrTargetAuthOn = fmt.Errorf("%w: authentication is on in the target", ErrUsers)
	// ErrTargetHasUsers: use Config.Replace.
	ErrTargetHasUsers = fmt.Errorf("%w: the target has its own", ErrUsers)
	// ErrNotEnabled: the import is complete otherwise. Switch authentication on.
	ErrNotEnabled = errors.New("authentication may still be off in the target")
)

// users is how far an import is with the users and roles.
type users struct {
	wanted  *policy // nil until the source has a user or a role
	written *policy
}

// toLoad returns the users and roles for a load, with authentication off, or nil if those of the target stay.
func (u *users) toLoad() *auth.Policy {
	if u.wanted == nil {
		return nil
	}
	return &auth.Policy{Users: u.wanted.Users, Roles: u.wanted.Roles}
}

// readUsers reads the source's users and roles, and checks that the target can take them. It changes nothing.
func (m *importer) readUsers(ctx context.Context) error {
	if m.result.UsersSkipped {
		return nil
	}
	a, err := m.source.auth(ctx, m.Progress)
	if errors.Is(err, errNotRoot) && m.users.wanted == nil {
		m.result.UsersSkipped = true
		m.Warn("warning: users and roles are not copied, and authentication is not switched on: " + err.Error())
		return nil
	}
	var p *policy
	if err == nil {
		p, err = newPolicy(a)
	}
	switch old := m.users.wanted; {
	case ctx.Err() != nil:
		return ctx.Err()
	case err != nil:
		return fmt.Errorf("%w: %w", ErrUsers, err)
	case old == nil && p.isEmpty(), old != nil && bytes.Equal(old.record, p.record):
		return nil
	}
	for _, text := range p.warnings {
		m.Warn(text)
	}
	m.users.wanted = p
	_, _, err = m.targetUsers(ctx)
	return err
}

// targetUsers returns the users and roles of the target, if the import may replace them.
func (m *importer) targetUsers(ctx context.Context) (users, roles []string, err error) {
	switch version, err := m.ClusterVersion(ctx); {
	case err != nil:
		return nil, nil, err
	case version < clusterversion.V5:
		return nil, nil, ErrNotFinalized
	}
	switch state, err := m.Auth.AuthStatus(ctx, &pb.AuthStatusRequest{}); {
	case err != nil:
		return nil, nil, err
	case state.Enabled:
		return nil, nil, ErrTargetAuthOn
	}
	userList, err := m.Auth.UserList(ctx, &pb.AuthUserListRequest{})
	if err != nil {
		return nil, nil, err
	}
	roleList, err := m.Auth.RoleList(ctx, &pb.AuthRoleListRequest{})
	switch {
	case err != nil:
		return nil, nil, err
	case m.Replace || m.users.written != nil:
	case m.interrupted != nil && m.users.wanted.hasAll(userList.Users, roleList.Roles): // its load has written them
	case len(userList.Users) > 0:
		return nil, nil, fmt.Errorf("%w, such as the user %s", ErrTargetHasUsers, quoted([]byte(userList.Users[0])))
	case len(roleList.Roles) > 0:
		return nil, nil, fmt.Errorf("%w, such as the role %s", ErrTargetHasUsers, quoted([]byte(roleList.Roles[0])))
	}
	return userList.Users, roleList.Roles, nil
}

// writeUsers replaces the target's users and roles by those that were read last, unless that is done.
func (m *importer) writeUsers(ctx context.Context) error {
	p := m.users.wanted
	if p == m.users.written {
		return nil
	}
	users, roles, err := m.targetUsers(ctx)
	if err != nil {
		return err
	}
	changes := append(deletions(m.Auth, users, roles), additions(m.Auth, &p.Policy)...)
	for i, change := range changes {
		m.Progress(Progress{Phase: WritingUsers, Done: int64(i), Total: int64(len(changes))})
		if err := change(ctx); err != nil {
			return fmt.Errorf("write users and roles: %w", err)
		}
	}
	m.usersWritten()
	return nil
}

// usersWritten notes that the target has the users and roles that were read last.
func (m *importer) usersWritten() {
	if p := m.users.wanted; p != nil {
		m.users.written, m.result.Users, m.result.Roles = p, len(p.Users), len(p.Roles)
	}
}

// enableAuth switches authentication on, if it is on in the source.
func (m *importer) enableAuth(ctx context.Context) error {
	if p := m.users.written; p == nil || !p.Enabled {
		return nil
	}
	if _, err := m.Auth.AuthEnable(ctx, &pb.AuthEnableRequest{}); err != nil {
		return fmt.Errorf("%w: %w", ErrNotEnabled, err)
	}
	m.result.AuthEnabled = true
	return nil
}

// change is one call of the target's Auth service.
type change func(context.Context) error

// changeOf returns a change. repeated is the error of an attempt that follows a successful one whose answer was lost, or nil.
func changeOf[Q, R any](method func(context.Context, *Q, ...grpc.CallOption) (*R, error), q *Q, repeated error) change {
	return func(ctx context.Context) error {
		_, err := method(ctx, q)
		if repeated != nil && status.Convert(err).Message() == rpctypes.ErrorDesc(repeated) {
			return nil
		}
		return err
	}
}

func deletions(target pb.AuthClient, users, roles []string) (changes []change) {
	for _, name := range users {
		changes = append(changes, changeOf(target.UserDelete, &pb.AuthUserDeleteRequest{Name: name}, rpctypes.ErrGRPCUserNotFound))
	}
	for _, name := range roles {
		changes = append(changes, changeOf(target.RoleDelete, &pb.AuthRoleDeleteRequest{Role: name}, rpctypes.ErrGRPCRoleNotFound))
	}
	return changes
}

func additions(target pb.AuthClient, p *auth.Policy) (changes []change) {
	for _, r := range p.Roles {
		changes = append(changes, changeOf(target.RoleAdd, &pb.AuthRoleAddRequest{Name: r.Name}, rpctypes.ErrGRPCRoleAlreadyExist))
		for _, permission := range r.Permissions {
			changes = append(changes, changeOf(target.RoleGrantPermission, &pb.AuthRoleGrantPermissionRequest{Name: r.Name, Perm: permission.Proto()}, nil))
		}
	}
	for _, u := range p.Users {
		add := &pb.AuthUserAddRequest{Name: u.Name, HashedPassword: base64.StdEncoding.EncodeToString(u.PasswordHash),
			Options: &authpb.UserAddOptions{NoPassword: u.NoPassword}}
		changes = append(changes, changeOf(target.UserAdd, add, rpctypes.ErrGRPCUserAlreadyExist))
		for _, role := range u.Roles {
			changes = append(changes, changeOf(target.UserGrantRole, &pb.AuthUserGrantRoleRequest{User: u.Name, Role: role}, nil))
		}
	}
	return changes
}
