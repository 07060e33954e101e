package bulkload

// A cluster that serves gets its users and roles by etcd's Auth service, one right at a time.

import (
	"bytes"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"

	"go.etcd.io/etcd/api/v3/authpb"
	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/crypto/bcrypt"
	"google.golang.org/grpc"

	"github.com/kiloraft/kiloraft/access/auth"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
)

// ErrNoLogin: the process would lock itself out of the target. Log in there as one of the source's root users.
var ErrNoLogin = errors.New("authentication will be enabled before the first key is written, " +
	"and would lock this command out")

// Login is how a process identifies itself to the target. The zero value is an admin's certificate without a user.
type Login struct {
	Anonymous      bool // it has neither
	User, Password string
}

// Check returns an ErrNoLogin unless the login has all rights under a policy. source names where that comes from.
func (l Login) Check(p *auth.Policy, source string) error {
	switch u := p.User(l.User); {
	case !p.Enabled, l == Login{}:
		return nil
	case l.Anonymous:
		return ErrNoLogin
	case u == nil || !u.HasRole(auth.Root):
		return fmt.Errorf("%w: %s has no user %q with the root role", ErrNoLogin, source, l.User)
	case bcrypt.CompareHashAndPassword(u.PasswordHash, []byte(l.Password)) != nil:
		return fmt.Errorf("%w: the user %q has another password in %s", ErrNoLogin, l.User, source)
	}
	return nil
}

// ReadPolicy returns the users and roles of the target.
func (t Target) ReadPolicy(ctx context.Context) (*auth.Policy, error) {
	exported, err := Call(ctx, t, t.Admin.ExportPolicy, &pb.ExportPolicyRequest{})
	if err != nil {
		return nil, err
	}
	return auth.DecodeExport(exported.Policy)
}

// Change is one call of the Auth service, or one about a privilege.
type Change func(context.Context) error

func changeOf[Q, R any](method func(context.Context, *Q, ...grpc.CallOption) (*R, error), request *Q) Change {
	return func(ctx context.Context) error {
		_, err := method(ctx, request)
		return err
	}
}

// PolicyChanges returns the calls that lead from one policy to another, which includes the state of authentication.
// What both allow is allowed throughout. A role loses privileges before it gets users, and gains them after it has lost
// users.
func (t Target) PolicyChanges(a etcdpb.AuthClient, present, wanted *auth.Policy) (changes []Change) {
	for _, role := range wanted.Roles {
		for _, name := range (present.Privileges(role.Name) &^ wanted.Privileges(role.Name)).Names() {
			changes = append(changes, changeOf(t.Admin.RevokePrivilege, &pb.PrivilegeRequest{Role: role.Name, Privilege: name}))
		}
	}
	if present.Enabled && !wanted.Enabled { // or else root could not be deleted
		changes = append(changes, changeOf(a.AuthDisable, &etcdpb.AuthDisableRequest{}))
	}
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
	for _, role := range wanted.Roles {
		for _, name := range (wanted.Privileges(role.Name) &^ present.Privileges(role.Name)).Names() {
			changes = append(changes, changeOf(t.Admin.GrantPrivilege, &pb.PrivilegeRequest{Role: role.Name, Privilege: name}))
		}
	}
	if wanted.Enabled && !present.Enabled {
		changes = append(changes, changeOf(a.AuthEnable, &etcdpb.AuthEnableRequest{}))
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
