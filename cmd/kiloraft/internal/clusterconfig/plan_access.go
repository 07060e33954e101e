package clusterconfig

// A user's rights come from two facts: the user holds a role, and the role has a permission. A new fact is dangerous
// only beside an old one that is about to go. If alice leaves the role staff while staff gains secret/, granting first
// would let her read secret/, which neither state allows. The same holds if bob joins staff while staff loses secret/.
//
// Revoking everything first would be safe. But it would cut off the applications of a role that is renamed, or whose
// prefix grows, although both states let them in. So a grant waits only if it meets such an old fact:
//
//  1. Add roles and users. They give no rights.
//  2. Grant permissions to the roles that lose no holder.
//  3. Grant the roles that lose no permission.
//  4. Revoke roles from users.
//  5. Delete roles, and grant the other permissions. Every holder is now one of the new state.
//  6. Revoke permissions. Every permission is then one of the new state.
//  7. Grant the other roles.
//
// A grant replaces the permission for the same keys. If that takes an access away, it counts as a revocation. So a
// change from read to write takes two steps, with read and write in between. A privilege counts as a permission.

import (
	"maps"
	"slices"

	"go.etcd.io/etcd/api/v3/authpb"
	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/status"

	"github.com/kiloraft/kiloraft/access/auth"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/syntax"
)

// The stages of a change of users and roles, as listed above.
const (
	deleteUsers = iota
	addEntries
	grantPermissionsEarly
	grantRolesEarly
	revokeRoles
	grantPermissionsLate
	revokePermissions
	grantRolesLate
	accessStages
)

// accessPlanner collects the steps that lead from a policy to a file.
type accessPlanner struct {
	old   *auth.Policy
	roles map[string]auth.Role // of the new state, without root
	users map[string]fileUser  // of the new state

	losesHolder, losesPermission map[string]bool // by role

	steps [accessStages]stage
	edits [accessStages][]func(*auth.Policy) error // what the steps do on a node
}

func planAccess(old *auth.Policy, f *File, o Options) (first stage, others []stage, err error) {
	a := &accessPlanner{old: old, roles: maps.Clone(f.roles), users: maps.Clone(f.users),
		losesHolder: map[string]bool{}, losesPermission: map[string]bool{}}
	a.keepUnlisted(o.Prune)
	if err := a.checkLockout(o.Caller); err != nil {
		return nil, nil, err
	}
	a.planLosses()
	for _, name := range slices.Sorted(maps.Keys(a.roles)) {
		a.planRole(a.roles[name])
	}
	for _, name := range slices.Sorted(maps.Keys(a.users)) {
		if err := a.planUser(name, a.users[name], o); err != nil {
			return nil, nil, err
		}
	}
	if err := a.rehearse(); err != nil {
		return nil, nil, errorAt(0, "%s", status.Convert(err).Message())
	}
	return a.steps[deleteUsers], a.steps[deleteUsers+1:], nil
}

// keepUnlisted adds the entries to the new state that stay although the file lacks them.
func (a *accessPlanner) keepUnlisted(prune bool) {
	for _, role := range a.old.Roles {
		if _, listed := a.roles[role.Name]; !listed && !prune && role.Name != auth.Root {
			a.roles[role.Name] = role
		}
	}
	for _, u := range a.old.Users {
		if _, listed := a.users[u.Name]; !listed && (!prune || u.Name == auth.Root) {
			roles := slices.DeleteFunc(slices.Clone(u.Roles), func(role string) bool { return !a.hasRole(role) })
			a.users[u.Name] = fileUser{roles: roles}
		}
	}
}

func (a *accessPlanner) hasRole(name string) bool {
	_, found := a.roles[name]
	return found || name == auth.Root
}

// losesRoot reports whether a user has the role root, and would not have it in the new state.
func (a *accessPlanner) losesRoot(name string) bool {
	old := a.old.User(name)
	return old != nil && old.HasRole(auth.Root) && !slices.Contains(a.users[name].roles, auth.Root)
}

// checkLockout refuses a file after which root or the caller could not apply another. Only the role root allows that.
func (a *accessPlanner) checkLockout(caller string) error {
	switch {
	case a.losesRoot(auth.Root):
		return errorAt(a.users[auth.Root].line, "the user root must keep the role root; add it to the user's roles")
	case a.old.Enabled && a.losesRoot(caller):
		return errorAt(a.users[caller].line, "this would lock out user %s, who runs the command; list that user with "+
			"the role root, or run the command as another one", quoted(caller))
	}
	return nil
}

func (a *accessPlanner) add(stage int, s step, edit func(*auth.Policy) error) {
	a.steps[stage], a.edits[stage] = append(a.steps[stage], s), append(a.edits[stage], edit)
}

// planLosses deletes users and roles, and revokes roles.
func (a *accessPlanner) planLosses() {
	for _, u := range a.old.Users {
		wanted, stays := a.users[u.Name]
		if !stays {
			c := Change{Action: Remove, Kind: KindUser, Name: escaped(u.Name)}
			a.add(deleteUsers, newStep(&etcdpb.AuthUserDeleteRequest{Name: u.Name}, c),
				func(p *auth.Policy) error { return p.DeleteUser(u.Name) })
			continue
		}
		for _, role := range u.Roles {
			if _, keeps := slices.BinarySearch(wanted.roles, role); keeps {
				continue
			}
			a.losesHolder[role] = true
			c := fieldChange(KindUser, u.Name, FieldRoles, "role "+quoted(role), "")
			a.add(revokeRoles, newStep(&etcdpb.AuthUserRevokeRoleRequest{Name: u.Name, Role: role}, c),
				func(p *auth.Policy) error { return p.RevokeRole(u.Name, role) })
		}
	}
	for _, role := range a.old.Roles {
		if !a.hasRole(role.Name) {
			c := Change{Action: Remove, Kind: KindRole, Name: escaped(role.Name)}
			a.add(grantPermissionsLate, newStep(&etcdpb.AuthRoleDeleteRequest{Role: role.Name}, c),
				func(p *auth.Policy) error { return p.DeleteRole(role.Name) })
		}
	}
}

func (a *accessPlanner) planRole(wanted auth.Role) {
	name, old := wanted.Name, a.old.Role(wanted.Name)
	if old == nil {
		old = &auth.Role{}
		c := Change{Action: Add, Kind: KindRole, Name: escaped(name)}
		a.add(addEntries, newStep(&etcdpb.AuthRoleAddRequest{Name: name}, c),
			func(p *auth.Policy) error { return p.AddRole(name) })
	}
	grantStage := grantPermissionsEarly
	if a.losesHolder[name] {
		grantStage = grantPermissionsLate
	}
	a.planPrivileges(name, old.Privileges, wanted.Privileges, grantStage)
	before, after := byRange(old.Permissions), byRange(wanted.Permissions)
	for _, permission := range wanted.Permissions {
		replaced, both := before[rangeOf(permission)], permission
		both.Access |= replaced.Access
		c := fieldChange(KindRole, name, FieldPermissions, permissionText(replaced), permissionText(permission))
		grant := func(stage int, granted auth.Permission) {
			s := newStep(&etcdpb.AuthRoleGrantPermissionRequest{Name: name, Perm: granted.Proto()}, c)
			s.interim = granted.Access != permission.Access
			a.add(stage, s, func(p *auth.Policy) error { return p.GrantPermission(name, granted) })
		}
		if both.Access != replaced.Access {
			grant(grantStage, both)
		}
		if both.Access != permission.Access {
			grant(revokePermissions, permission)
		}
	}
	for _, permission := range old.Permissions {
		remaining := after[rangeOf(permission)].Access
		if permission.Access&^remaining != 0 {
			a.losesPermission[name] = true
		}
		if remaining == 0 {
			request := &etcdpb.AuthRoleRevokePermissionRequest{Role: name, Key: permission.Key, RangeEnd: permission.RangeEnd}
			a.add(revokePermissions, newStep(request, fieldChange(KindRole, name, FieldPermissions, permissionText(permission), "")),
				func(p *auth.Policy) error { return p.RevokePermission(name, permission.Key, permission.RangeEnd) })
		}
	}
}

// GrantPrivilege and RevokePrivilege are the requests of the two calls that share pb.PrivilegeRequest.
type (
	GrantPrivilege  struct{ *pb.PrivilegeRequest }
	RevokePrivilege struct{ *pb.PrivilegeRequest }
)

func (a *accessPlanner) planPrivileges(role string, old, wanted auth.Privileges, grantStage int) {
	for _, name := range (old ^ wanted).Names() {
		privilege, _ := auth.ParsePrivilege(name) // it is the name of one
		request, text := &pb.PrivilegeRequest{Role: role, Privilege: name}, "privilege "+name
		if wanted&privilege != 0 {
			a.add(grantStage, newStep(GrantPrivilege{request}, fieldChange(KindRole, role, FieldPrivileges, "", text)),
				func(p *auth.Policy) error { return p.GrantPrivileges(role, privilege) })
			continue
		}
		a.losesPermission[role] = true
		a.add(revokePermissions, newStep(RevokePrivilege{request}, fieldChange(KindRole, role, FieldPrivileges, text, "")),
			func(p *auth.Policy) error { return p.RevokePrivileges(role, privilege) })
	}
}

// rangeOf returns a text that is equal for the permissions that replace each other.
func rangeOf(p auth.Permission) string { return escaped(p.Key) + "\n" + escaped(p.RangeEnd) }

func byRange(permissions []auth.Permission) map[string]auth.Permission {
	m := make(map[string]auth.Permission, len(permissions))
	for _, p := range permissions {
		m[rangeOf(p)] = p
	}
	return m
}

// permissionText returns "" for the zero value.
func permissionText(p auth.Permission) string {
	if p.Access == 0 {
		return ""
	}
	access := [...]string{auth.Read: "read ", auth.Write: "write ", auth.ReadWrite: "read and write "}[p.Access]
	return access + syntax.PermissionOf(p.Proto()).Text()
}

func fieldChange(kind, name, field, before, after string) Change {
	c := newChange(kind, name, before, after)
	c.Field = field
	return c
}

func (a *accessPlanner) planUser(name string, wanted fileUser, o Options) error {
	const recreate = "the file cannot change that; run `kiloraft user delete` first, and the user is added again"
	old := a.old.User(name)
	switch {
	case old == nil:
		old = &auth.User{}
		if err := a.addUser(name, wanted, o); err != nil {
			return err
		}
	case wanted.noPassword && !old.NoPassword:
		return errorAt(wanted.line, "user %s was added with a password, and %s", quoted(name), recreate)
	case wanted.password != PasswordSource{} && old.NoPassword:
		return errorAt(wanted.line, "user %s was added with no_password, and %s", quoted(name), recreate)
	}
	for _, role := range wanted.roles {
		switch {
		case !a.hasRole(role) && a.old.Role(role) != nil:
			return errorAt(wanted.line, "user %s has the role %s, which --prune would delete; add it to the file's roles",
				quoted(name), quoted(role))
		case !a.hasRole(role):
			return errorAt(wanted.line, "user %s has the role %s, which does not exist; add it to the file's roles",
				quoted(name), quoted(role))
		case old.HasRole(role):
			continue
		}
		stage := grantRolesEarly
		if a.losesPermission[role] {
			stage = grantRolesLate
		}
		c := fieldChange(KindUser, name, FieldRoles, "", "role "+quoted(role))
		a.add(stage, newStep(&etcdpb.AuthUserGrantRoleRequest{User: name, Role: role}, c),
			func(p *auth.Policy) error { return p.GrantRole(name, role) })
	}
	return nil
}

// anyHash has the length of bcrypt's hashes.
var anyHash = make([]byte, 60)

func (a *accessPlanner) addUser(name string, u fileUser, o Options) (err error) {
	request := &etcdpb.AuthUserAddRequest{Name: name, Options: &authpb.UserAddOptions{NoPassword: u.noPassword}}
	s := newStep(request, Change{Action: Add, Kind: KindUser, Name: escaped(name)})
	switch {
	case u.noPassword:
	case u.password == PasswordSource{}:
		return errorAt(u.line, "user %s is new, and needs password_file or password_env, or `no_password: true` to "+
			"authenticate with a certificate", quoted(name))
	default:
		if s.password, err = o.Password(u.password); err != nil {
			return errorAt(u.line, "the password of the new user %s: %v", quoted(name), err)
		}
		if s.password == "" || len(s.password) > syntax.PasswordBytesMax {
			return errorAt(u.line, "the password of the new user %s has %d bytes, and must have 1 to %d",
				quoted(name), len(s.password), syntax.PasswordBytesMax)
		}
	}
	a.add(addEntries, s, func(p *auth.Policy) error {
		err := p.AddUser(name, anyHash, u.noPassword)
		if err == nil {
			p.User(name).PasswordRevision = p.Revision
		}
		return err
	})
	return nil
}

// rehearse makes all changes on a copy. It finds a policy that would exceed its bound, if only between two stages.
func (a *accessPlanner) rehearse() error {
	p := a.old.Clone()
	for i := range p.Users { // a node's record has these, and its export does not
		p.Users[i].PasswordRevision = p.Revision
	}
	for stage, edits := range a.edits {
		for _, edit := range edits {
			if err := edit(p); err != nil {
				return err
			}
		}
		onlyShrinks := stage == deleteUsers || stage == revokeRoles || stage == revokePermissions
		if len(edits) == 0 || onlyShrinks {
			continue
		}
		if _, err := p.Encode(); err != nil {
			return err
		}
	}
	return nil
}
