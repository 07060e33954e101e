package auth

import (
	"errors"
	"fmt"
	"slices"
)

// Privileges is a set of rights to the cluster itself, which etcd's model lacks. They are of cluster version 16.
type Privileges byte

const (
	// Monitor allows looking at the cluster, without the keys that the user may not read.
	Monitor Privileges = 1 << iota
	// Operate includes Monitor, and allows changes to the cluster that lead neither to data nor to more rights.
	Operate
	// Backup allows what a backup does. That includes reading all keys, and the hashes of passwords.
	Backup

	// AllPrivileges are those of the role root.
	AllPrivileges = Monitor | Operate | Backup
)

// privilegeNames has the name of each bit.
var privilegeNames = [...]string{"monitor", "operate", "backup"}

// ErrRootHasAllPrivileges refuses to take a privilege from the role root.
var ErrRootHasAllPrivileges = errors.New("the role root always has all privileges")

// ParsePrivilege returns the privilege with a name. Its error continues a sentence about the name.
func ParsePrivilege(name string) (Privileges, error) {
	bit := slices.Index(privilegeNames[:], name)
	if bit < 0 {
		return 0, fmt.Errorf("is %.40q, and must be monitor, operate or backup", name)
	}
	return 1 << bit, nil
}

// Names returns the names of the privileges in the set, never nil.
func (p Privileges) Names() []string {
	names := []string{}
	for bit, name := range privilegeNames {
		if p&(1<<bit) != 0 {
			names = append(names, name)
		}
	}
	return names
}

// each returns the privileges of the set one by one.
func (p Privileges) each() (single []Privileges) {
	for bit := range privilegeNames {
		if p&(1<<bit) != 0 {
			single = append(single, 1<<bit)
		}
	}
	return single
}

// Privileges returns those that a role was granted, or all for the role root. A role that does not exist has none.
func (p *Policy) Privileges(role string) Privileges {
	if role == Root {
		return AllPrivileges
	}
	if r := p.Role(role); r != nil {
		return r.Privileges
	}
	return 0
}

// HasPrivileges reports whether some role was granted a privilege, so that the policy needs cluster version 16.
func (p *Policy) HasPrivileges() bool {
	return slices.ContainsFunc(p.Roles, func(r Role) bool { return r.Privileges != 0 })
}

// HasPrivilege reports whether the caller has at least one of some privileges.
func (r *Rights) HasPrivilege(some Privileges) bool { return r.Privileges()&some != 0 }

// Privileges returns those of the caller, with those that they include.
func (r *Rights) Privileges() Privileges {
	switch {
	case r == nil:
		return 0
	case r.root:
		return AllPrivileges
	case r.privileges&Operate != 0:
		return r.privileges | Monitor
	}
	return r.privileges
}
