package restore

// Users and roles are changed by etcd's Auth service, one right at a time.
//
// Invariant: a restore locks out neither itself nor root, and never opens a cluster. So it does not switch
// authentication off, and while that is on, root and its own user keep their passwords.

import (
	"bytes"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"

	"go.etcd.io/etcd/api/v3/authpb"
	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/internal/auth"
	"github.com/kiloraft/kiloraft/internal/bulkload"
	"github.com/kiloraft/kiloraft/internal/clusterversion"
)

// ErrNoUsers: nothing was changed. Finalize the cluster's upgrade, or begin with another cluster version.
var ErrNoUsers = fmt.Errorf("the backup has users or roles, which need cluster version %d", clusterversion.V5)

func (r *replacement) readPolicy(ctx context.Context) (*auth.Policy, error) {
	if r.version < clusterversion.V5 {
		return &auth.Policy{}, nil
	}
	exported, err := bulkload.Call(ctx, r.Target, r.Target.Admin.ExportPolicy, &pb.ExportPolicyRequest{})
	if errors.Is(err, bulkload.ErrOldCluster) {
		return nil, errors.New("nodes of 0.5.0 do not reveal their users: start them with this binary for the restore")
	}
	if err != nil {
		return nil, err
	}
	return auth.DecodeExport(exported.Policy)
}

// wantedPolicy returns the users and roles that a cluster gets, and says where they differ from the backup's.
func (r *replacement) wantedPolicy(present *auth.Policy) (wanted *auth.Policy, warnings []string) {
	switch saved := r.plan.Policy; {
	case saved.Skipped:
		return present, nil
	case present.Enabled && !saved.Enabled:
		return present, []string{"authentication is on, but was off in the backup, so it stays on with the current " +
			"users and roles; to restore those in the backup, run `kiloraft auth disable` first"}
	}
	wanted = r.plan.Policy.Clone()
	for _, name := range []string{auth.Root, r.options.User} {
		today := present.User(name)
		if !present.Enabled || today == nil || !today.HasRole(auth.Root) {
			continue
		}
		_ = wanted.AddUser(name, nil, false) // unless the backup has the user
		u := wanted.User(name)
		if !u.HasRole(auth.Root) || !bytes.Equal(u.PasswordHash, today.PasswordHash) {
			warnings = append(warnings, fmt.Sprintf("user %q keeps its current password and the root role", name))
		}
		u.PasswordHash, u.NoPassword = today.PasswordHash, today.NoPassword
		_ = wanted.GrantRole(name, auth.Root) // that role always exists
	}
	return wanted, warnings
}

// compareUsers returns the number of changes.
func (r *replacement) compareUsers(ctx context.Context) (int, error) {
	present, err := r.readPolicy(ctx)
	if err != nil {
		return 0, err
	}
	wanted, warnings := r.wantedPolicy(present)
	if r.version < clusterversion.V5 && len(wanted.Users)+len(wanted.Roles) > 0 {
		return 0, ErrNoUsers
	}
	for _, text := range warnings {
		r.Warn("warning: " + text)
	}
	r.result.AuthEnabled = wanted.Enabled
	return len(policyChanges(r.options.Auth, present, wanted)), nil
}

// replaceUsers compares anew after a failure, which may be that of a change whose first answer was lost.
func (r *replacement) replaceUsers(ctx context.Context) error {
	r.Progress(Progress{Phase: bulkload.WritingUsers.String()})
	return r.Target.Repeat(ctx, func(ctx context.Context) error {
		present, err := r.readPolicy(ctx)
		if err != nil {
			return err
		}
		wanted, _ := r.wantedPolicy(present)
		for _, change := range policyChanges(r.options.Auth, present, wanted) {
			if err := change(ctx); err != nil {
				return fmt.Errorf("write users and roles: %w", err)
			}
		}
		return nil
	})
}

func (r *replacement) enableAuth(ctx context.Context) error {
	if !r.plan.Policy.Enabled {
		return nil
	}
	return r.Target.Repeat(ctx, func(ctx context.Context) error {
		present, err := r.readPolicy(ctx) // after a lost answer this process may no longer be allowed to switch it on
		if err == nil && !present.Enabled {
			_, err = r.options.Auth.AuthEnable(ctx, &etcdpb.AuthEnableRequest{})
		}
		return err
	})
}

// change is one call of the Auth service.
type change func(context.Context) error

func changeOf[Q, R any](method func(context.Context, *Q, ...grpc.CallOption) (*R, error), request *Q) change {
	return func(ctx context.Context) error {
		_, err := method(ctx, request)
		return err
	}
}

// policyChanges returns the calls that lead from one policy to another. What both allow is allowed throughout.
func policyChanges(a etcdpb.AuthClient, present, wanted *auth.Policy) (changes []change) {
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
func roleChanges(a etcdpb.AuthClient, present *auth.Role, wanted auth.Role) (changes []change) {
	if present == nil {
		present, changes = &auth.Role{}, []change{changeOf(a.RoleAdd, &etcdpb.AuthRoleAddRequest{Name: wanted.Name})}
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
func userChanges(a etcdpb.AuthClient, present *auth.User, wanted auth.User) (changes []change) {
	name, hash := wanted.Name, base64.StdEncoding.EncodeToString(wanted.PasswordHash)
	if present != nil && present.NoPassword != wanted.NoPassword { // no call changes that
		present, changes = nil, []change{changeOf(a.UserDelete, &etcdpb.AuthUserDeleteRequest{Name: name})}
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
