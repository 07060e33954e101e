package auth

// The changes have the outcomes of etcd's RPCs with the same purpose. They keep the slices that they are given.

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// NameBytesMax bounds the name of a user or role. A user's name is in every token and in the record of every lease.
const NameBytesMax = 255

// ErrNameTooLong refuses the name of a new user or role.
var ErrNameTooLong = status.Errorf(codes.InvalidArgument, "kiloraft: the name of a user or role has at most %d bytes", NameBytesMax)

// Enable switches authentication on, unless it is. tokenKey is TokenKeyBytes random bytes.
func (p *Policy) Enable(tokenKey []byte) error {
	if len(tokenKey) != TokenKeyBytes {
		panic(fmt.Sprintf("a token key of %d bytes", len(tokenKey)))
	}
	switch root := p.User(Root); {
	case p.Enabled:
		return nil
	case root == nil:
		return rpctypes.ErrGRPCRootUserNotExist
	case !root.HasRole(Root):
		return rpctypes.ErrGRPCRootRoleNotExist
	}
	p.Enabled, p.TokenKey = true, tokenKey
	p.Revision++
	return nil
}

// Disable switches authentication off, unless it is. Users and roles stay.
func (p *Policy) Disable() {
	if p.Enabled {
		p.Enabled, p.TokenKey = false, nil
		p.Revision++
	}
}

// AddUser adds a user without roles. With noPassword the hash is ignored.
func (p *Policy) AddUser(name string, passwordHash []byte, noPassword bool) error {
	i, found := p.findUser(name)
	switch {
	case name == "":
		return rpctypes.ErrGRPCUserEmpty
	case len(name) > NameBytesMax:
		return ErrNameTooLong
	case found:
		return rpctypes.ErrGRPCUserAlreadyExist
	case noPassword:
		passwordHash = nil
	}
	p.Users = slices.Insert(p.Users, i, User{Name: name, PasswordHash: passwordHash, NoPassword: noPassword})
	p.Revision++
	return nil
}

// DeleteUser deletes a user.
func (p *Policy) DeleteUser(name string) error {
	i, found := p.findUser(name)
	switch {
	case p.Enabled && name == Root:
		return rpctypes.ErrGRPCInvalidAuthMgmt
	case !found:
		return rpctypes.ErrGRPCUserNotFound
	}
	p.Users = slices.Delete(p.Users, i, i+1)
	p.Revision++
	return nil
}

// SetPassword replaces a user's password. A user with NoPassword stays without one.
func (p *Policy) SetPassword(name string, passwordHash []byte) error {
	u := p.User(name)
	if u == nil {
		return rpctypes.ErrGRPCUserNotFound
	}
	if !u.NoPassword {
		u.PasswordHash = passwordHash
	}
	p.Revision++
	return nil
}

// GrantRole gives a user a role, unless the user has it.
func (p *Policy) GrantRole(user, role string) error {
	u := p.User(user)
	switch {
	case u == nil:
		return rpctypes.ErrGRPCUserNotFound
	case role != Root && p.Role(role) == nil:
		return rpctypes.ErrGRPCRoleNotFound
	}
	if i, found := slices.BinarySearch(u.Roles, role); !found {
		u.Roles = slices.Insert(u.Roles, i, role)
		p.Revision++
	}
	return nil
}

// RevokeRole takes a role from a user.
func (p *Policy) RevokeRole(user, role string) error {
	u := p.User(user)
	switch {
	case p.Enabled && user == Root && role == Root:
		return rpctypes.ErrGRPCInvalidAuthMgmt
	case u == nil:
		return rpctypes.ErrGRPCUserNotFound
	case !u.HasRole(role):
		return rpctypes.ErrGRPCRoleNotGranted
	}
	u.dropRole(role)
	p.Revision++
	return nil
}

func (u *User) dropRole(role string) {
	u.Roles = slices.DeleteFunc(u.Roles, func(r string) bool { return r == role })
}

// AddRole adds a role without permissions.
func (p *Policy) AddRole(name string) error {
	i, found := p.findRole(name)
	switch {
	case name == "":
		return rpctypes.ErrGRPCRoleEmpty
	case len(name) > NameBytesMax:
		return ErrNameTooLong
	case found:
		return rpctypes.ErrGRPCRoleAlreadyExist
	}
	p.Roles = slices.Insert(p.Roles, i, Role{Name: name})
	p.Revision++
	return nil
}

// DeleteRole deletes a role, and takes it from all users.
func (p *Policy) DeleteRole(name string) error {
	i, found := p.findRole(name)
	switch {
	case p.Enabled && name == Root:
		return rpctypes.ErrGRPCInvalidAuthMgmt
	case !found:
		return rpctypes.ErrGRPCRoleNotFound
	}
	p.Roles = slices.Delete(p.Roles, i, i+1)
	for i := range p.Users {
		p.Users[i].dropRole(name)
	}
	p.Revision++
	return nil
}

// GrantPermission adds a permission to a role. It replaces one for the same range. Unlike in etcd, a permission that the
// role has already is no change: a restore from a backup without history cannot explain a Revision that has grown
// without a difference.
func (p *Policy) GrantPermission(role string, permission Permission) error {
	r := p.Role(role)
	switch {
	case !permission.valid():
		return rpctypes.ErrGRPCInvalidAuthMgmt
	case r == nil:
		return rpctypes.ErrGRPCRoleNotFound
	}
	switch i, found := slices.BinarySearchFunc(r.Permissions, permission, compareRanges); {
	case !found:
		r.Permissions = slices.Insert(r.Permissions, i, permission)
	case r.Permissions[i].Access == permission.Access:
		return nil
	default:
		r.Permissions[i] = permission
	}
	p.Revision++
	return nil
}

// RevokePermission removes a role's permission for exactly this range.
func (p *Policy) RevokePermission(role string, key, rangeEnd []byte) error {
	r := p.Role(role)
	if r == nil {
		return rpctypes.ErrGRPCRoleNotFound
	}
	i, found := slices.BinarySearchFunc(r.Permissions, Permission{Key: key, RangeEnd: rangeEnd}, compareRanges)
	if !found {
		return rpctypes.ErrGRPCPermissionNotGranted
	}
	r.Permissions = slices.Delete(r.Permissions, i, i+1)
	p.Revision++
	return nil
}

// GrantPrivileges gives a role those of some privileges that it lacks. Each is one change.
func (p *Policy) GrantPrivileges(role string, privileges Privileges) error {
	r := p.Role(role)
	switch {
	case privileges&^AllPrivileges != 0:
		return rpctypes.ErrGRPCInvalidAuthMgmt
	case role == Root:
		return nil
	case r == nil:
		return rpctypes.ErrGRPCRoleNotFound
	}
	p.Revision += uint64(len((privileges &^ r.Privileges).each()))
	r.Privileges |= privileges
	return nil
}

// RevokePrivileges takes from a role those of some privileges that it has. Each is one change.
func (p *Policy) RevokePrivileges(role string, privileges Privileges) error {
	r := p.Role(role)
	switch {
	case role == Root:
		return ErrRootHasAllPrivileges
	case r == nil:
		return rpctypes.ErrGRPCRoleNotFound
	}
	p.Revision += uint64(len((privileges & r.Privileges).each()))
	r.Privileges &^= privileges
	return nil
}

func compareRanges(a, b Permission) int {
	return cmp.Or(bytes.Compare(a.Key, b.Key), bytes.Compare(a.RangeEnd, b.RangeEnd))
}

// valid reports whether the permission gives some access to at least one key.
func (p *Permission) valid() bool {
	s := p.span()
	return p.Access != 0 && p.Access&^ReadWrite == 0 && len(p.Key) > 0 && (s.end == nil || bytes.Compare(s.start, s.end) < 0)
}
