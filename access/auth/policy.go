package auth

import (
	"slices"
	"strings"

	"github.com/kiloraft/kiloraft/access/revocation"
)

// Root is the name of the user without whom authentication cannot be on, and of the role that may do everything.
const Root = "root"

// Access is a set of kinds of access to keys.
type Access byte

const (
	Read Access = 1 << iota
	Write
	ReadWrite = Read | Write
)

// Policy is the users and roles of a cluster. The zero value is that of a cluster in which nobody has changed them. A Policy that
// is shared is not changed; see Clone.
type Policy struct {
	Revision uint64 // grows with every change
	Enabled  bool   // authentication is on
	TokenKey []byte // signs tokens; TokenKeyBytes long if Enabled, else empty
	Users    []User // sorted by name
	Roles    []Role // sorted by name

	Revocations revocation.List // see revocations.go
}

// User is somebody who logs in with a password, or shows a certificate with this common name.
type User struct {
	Name         string
	PasswordHash []byte   // bcrypt's; if it is empty, no password matches
	NoPassword   bool     // the user never gets a password
	Roles        []string // sorted; Root needs no entry in Policy.Roles
	// PasswordRevision is the revision at which the password was set, so that the same hash does not revive earlier
	// tokens. It is 0 if that was before cluster version 8, or by Replace.
	PasswordRevision uint64
}

// Role is a named set of permissions and privileges.
type Role struct {
	Name        string
	Permissions []Permission // sorted by Key, then RangeEnd
	Privileges  Privileges   // 0 for Root, which needs no grant
}

// Permission gives access to a range of keys, in etcd's notation: an empty RangeEnd means the single Key, and one zero byte means
// all keys from Key on.
type Permission struct {
	Access        Access
	Key, RangeEnd []byte
}

// Clone returns a copy that may be changed by the methods of Policy. It shares keys and hashes, which these never modify.
func (p *Policy) Clone() *Policy {
	c := *p
	c.Users, c.Roles = slices.Clone(p.Users), slices.Clone(p.Roles)
	for i := range c.Users {
		c.Users[i].Roles = slices.Clone(c.Users[i].Roles)
	}
	for i := range c.Roles {
		c.Roles[i].Permissions = slices.Clone(c.Roles[i].Permissions)
	}
	return &c
}

// User returns a user, or nil.
func (p *Policy) User(name string) *User {
	if i, found := p.findUser(name); found {
		return &p.Users[i]
	}
	return nil
}

// Role returns a role, or nil.
func (p *Policy) Role(name string) *Role {
	if i, found := p.findRole(name); found {
		return &p.Roles[i]
	}
	return nil
}

// password returns bytes that change whenever the password is set.
func (u *User) password() []byte { return u.appendPasswordRevision(slices.Clip(u.PasswordHash)) }

// HasRole reports whether the user has a role.
func (u *User) HasRole(role string) bool {
	_, found := slices.BinarySearch(u.Roles, role)
	return found
}

func (p *Policy) findUser(name string) (int, bool) {
	return slices.BinarySearchFunc(p.Users, name, func(u User, name string) int { return strings.Compare(u.Name, name) })
}

func (p *Policy) findRole(name string) (int, bool) {
	return slices.BinarySearchFunc(p.Roles, name, func(r Role, name string) int { return strings.Compare(r.Name, name) })
}
