package bulkload

// A cluster that serves gets its users and roles by etcd's Auth service, one right at a time.

import (
	"bytes"
	"context"
	"encoding/base64"
	"errors"
	"slices"

	"go.etcd.io/etcd/api/v3/authpb"
	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/internal/auth"
)

// ReadPolicy returns the users and roles of a cluster that has cluster version 5.
func (t Target) ReadPolicy(ctx context.Context) (*auth.Policy, error) {
	exported, err := Call(ctx, t, t.Admin.ExportPolicy, &pb.ExportPolicyRequest{})
	if errors.Is(err, ErrOldCluster) {
		return nil, errors.New("nodes of 0.5.0 do not reveal their users: start them with this binary first")
	}
	if err != nil {
		return nil, err
	}
	return auth.DecodeExport(exported.Policy)
}

// Change is one call of the Auth service.
type Change func(context.Context) error

func changeOf[Q, R any](method func(context.Context, *Q, ...grpc.CallOption) (*R, error), request *Q) Change {
	return func(ctx context.Context) error {
		_, err := method(ctx, request)
		return err
	}
}

// PolicyChanges returns the calls that lead from one policy to another. What both allow is allowed throughout.
func PolicyChanges(a etcdpb.AuthClient, present, wanted *auth.Policy) (changes []Change) {
	for _, role := range wanted.Roles {
		changes = append(changes, roleChanges(a, present.Role(role.Name), role)...)
	}
	for _, u := range wanted.Users {
		changes = append(changes, userChanges(a, present.User(u.Name), u)...)
	}
	for _, u := range present.Users {
		if wanted.User(u.Name) == nil {
			changes = append(changes, changeOf(a.UserDelete, &etcdpb.AuthUserDeleteRequest{Name: u.Name}))
		}
	}
	for _, role := range present.Roles {
		if wanted.Role(role.Name) == nil && role.Name != auth.Root { // users have that one also without an entry
			changes = append(changes, changeOf(a.RoleDelete, &etcdpb.AuthRoleDeleteRequest{Role: role.Name}))
		}
	}
	return changes
}

// roleChanges takes nil for a role that does not exist.
func roleChanges(a etcdpb.AuthClient, present *auth.Role, wanted auth.Role) (changes []Change) {
	if present == nil {
		present, changes = &auth.Role{}, []Change{changeOf(a.RoleAdd, &etcdpb.AuthRoleAddRequest{Name: wanted.Name})}
	}
	type keys struct{ start, end string }
	surplus := map[keys]auth.Access{}
	for _, p := range present.Permissions {
		surplus[keys{string(p.Key), string(p.RangeEnd)}] = p.Access
	}
	for _, p := range wanted.Permissions {
		k := keys{string(p.Key), string(p.RangeEnd)}
		if surplus[k] != p.Access {
			request := &etcdpb.AuthRoleGrantPermissionRequest{Name: wanted.Name, Perm: p.Proto()}
			changes = append(changes, changeOf(a.RoleGrantPermission, request))
		}
		delete(surplus, k)
	}
	for k := range surplus {
		request := &etcdpb.AuthRoleRevokePermissionRequest{
			Role: wanted.Name, Key: []byte(k.start), RangeEnd: []byte(k.end),
		}
		changes = append(changes, changeOf(a.RoleRevokePermission, request))
	}
	return changes
}

// userChanges takes nil for a user who does not exist.
func userChanges(a etcdpb.AuthClient, present *auth.User, wanted auth.User) (changes []Change) {
	name, hash := wanted.Name, base64.StdEncoding.EncodeToString(wanted.PasswordHash)
	if present != nil && present.NoPassword != wanted.NoPassword { // no call changes that
		present, changes = nil, []Change{changeOf(a.UserDelete, &etcdpb.AuthUserDeleteRequest{Name: name})}
	}
	if present == nil {
		options := &authpb.UserAddOptions{NoPassword: wanted.NoPassword}
		request := &etcdpb.AuthUserAddRequest{Name: name, HashedPassword: hash, Options: options}
		present, changes = &auth.User{}, append(changes, changeOf(a.UserAdd, request))
	} else if !bytes.Equal(present.PasswordHash, wanted.PasswordHash) {
		request := &etcdpb.AuthUserChangePasswordRequest{Name: name, HashedPassword: hash}
		changes = append(changes, changeOf(a.UserChangePassword, request))
	}
	for _, role := range slices.DeleteFunc(slices.Clone(wanted.Roles), present.HasRole) {
		changes = append(changes, changeOf(a.UserGrantRole, &etcdpb.AuthUserGrantRoleRequest{User: name, Role: role}))
	}
	for _, role := range slices.DeleteFunc(slices.Clone(present.Roles), wanted.HasRole) {
		changes = append(changes, changeOf(a.UserRevokeRole, &etcdpb.AuthUserRevokeRoleRequest{Name: name, Role: role}))
	}
	return changes
}
