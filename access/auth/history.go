package auth

// A policy is a set of facts: a role exists, a role has a permission or a privilege, a user exists with a password, a
// user has a role, authentication is on. The difference of two policies is the facts that only one of them has. It is as
// small as the change, however large the policy is, and it leads from either policy to the other.

import (
	"bytes"
	"fmt"
	"maps"
	"slices"

	"github.com/kiloraft/kiloraft/internal/codec"
	"github.com/kiloraft/kiloraft/shard"
)

// The first byte of a fact. A fact depends only on those of lower kinds.
const (
	factRole = iota + 1
	factPermission
	factUser
	factGrant
	factEnabled
	factPrivilege
)

// A Change is one step in the history of a policy.
type Change struct {
	Previous, Revision uint64 // of the policy, before and after
	// After is the newest revision of the keys when the change was made. Writes that had returned before the change
	// began are at or below it, and writes that began after it had returned are above it.
	After      shard.Revision
	UnixNanos  int64
	Difference []byte // see Difference
}

// A History is a policy with the last changes that have led to it, in order and without a gap.
type History struct {
	Policy  *Policy
	Changes []Change
}

// AppendChanges appends the encoding of changes. Encodings may be concatenated.
func AppendChanges(b []byte, changes ...Change) []byte {
	for _, c := range changes {
		b = codec.AppendUvarints(b, c.Previous, c.Revision, uint64(c.After), uint64(max(c.UnixNanos, 0)))
		b = codec.AppendBytes(b, c.Difference)
	}
	return b
}

// DecodeChanges decodes what AppendChanges has appended. The changes refer to it.
func DecodeChanges(encoded []byte) (changes []Change, err error) {
	r := codec.NewReader(encoded)
	for r.Len() > 0 && r.Err() == nil {
		changes = append(changes, Change{
			Previous: r.Uvarint(), Revision: r.Uvarint(), After: shard.Revision(r.Uvarint()),
			UnixNanos: int64(r.Uvarint()), Difference: r.Bytes(),
		})
	}
	if err := r.Done(); err != nil {
		return nil, fmt.Errorf("the changes of users and roles: %w", err)
	}
	return changes, nil
}

// Difference returns the encoded facts that only one of two policies has. It is empty if they differ at most in their
// revisions and in what tokens need.
func Difference(a, b *Policy) (difference []byte) {
	for _, fact := range append(a.factsBeyond(b), b.factsBeyond(a)...) {
		difference = codec.AppendBytes(difference, fact)
	}
	return difference
}

// ChangesMin returns a lower bound of the changes that lead from one policy to another. Each new fact takes one, and so
// does each user or role that is gone.
func ChangesMin(earlier, later *Policy) int {
	n := len(later.factsBeyond(earlier))
	for _, role := range earlier.Roles {
		if later.Role(role.Name) == nil {
			n++
		}
	}
	for _, u := range earlier.Users {
		if later.User(u.Name) == nil {
			n++
		}
	}
	return n
}

// factsBeyond returns the facts of p that other lacks.
func (p *Policy) factsBeyond(other *Policy) (facts [][]byte) {
	for _, role := range p.Roles {
		theirs := other.Role(role.Name)
		if theirs == nil {
			facts, theirs = append(facts, codec.AppendBytes([]byte{factRole}, role.Name)), &Role{}
		}
		for _, privilege := range (role.Privileges &^ theirs.Privileges).each() {
			facts = append(facts, append(codec.AppendBytes([]byte{factPrivilege}, role.Name), byte(privilege)))
		}
		for _, x := range role.Permissions {
			i, found := slices.BinarySearchFunc(theirs.Permissions, x, compareRanges)
			if !found || theirs.Permissions[i].Access != x.Access {
				fact := append(codec.AppendBytes([]byte{factPermission}, role.Name), byte(x.Access))
				facts = append(facts, codec.AppendBytes(codec.AppendBytes(fact, x.Key), x.RangeEnd))
			}
		}
	}
	for _, u := range p.Users {
		theirs := other.User(u.Name)
		if theirs == nil || theirs.NoPassword != u.NoPassword || !bytes.Equal(theirs.PasswordHash, u.PasswordHash) {
			var flags byte
			if u.NoPassword {
				flags = flagNoPassword
			}
			fact := append(codec.AppendBytes([]byte{factUser}, u.Name), flags)
			facts = append(facts, codec.AppendBytes(fact, u.PasswordHash))
		}
		for _, role := range u.Roles {
			if theirs == nil || !theirs.HasRole(role) {
				facts = append(facts, codec.AppendBytes(codec.AppendBytes([]byte{factGrant}, u.Name), role))
			}
		}
	}
	if p.Enabled && !other.Enabled {
		facts = append(facts, []byte{factEnabled})
	}
	return facts
}

// Before returns the policy as it was before the changes that have led to p. Unless there are none, it has no token
// key, also if it is Enabled.
func (p *Policy) Before(changes []Change) (*Policy, error) {
	if len(changes) == 0 {
		return p, nil
	}
	facts, revision := map[string]bool{}, p.Revision
	for _, fact := range p.factsBeyond(&Policy{}) {
		facts[string(fact)] = true
	}
	for _, c := range slices.Backward(changes) {
		r := codec.NewReader(c.Difference)
		if c.Revision != revision {
			r.Fail("revision %d follows it", revision)
		}
		for r.Len() > 0 && r.Err() == nil {
			if fact := string(r.Bytes()); facts[fact] {
				delete(facts, fact)
			} else {
				facts[fact] = true
			}
		}
		if err := r.Done(); err != nil {
			return nil, fmt.Errorf("change %d of users and roles: %w", c.Revision, err)
		}
		revision = c.Previous
	}
	before := &Policy{}
	for _, fact := range slices.Sorted(maps.Keys(facts)) {
		if err := before.addFact([]byte(fact)); err != nil {
			return nil, fmt.Errorf("revision %d of users and roles: %w", revision, err)
		}
	}
	before.Revision, before.TokenKey = revision, nil
	return before, nil
}

func (p *Policy) addFact(fact []byte) (err error) {
	r := codec.NewReader(fact)
	switch kind := r.Byte(); kind {
	case factRole:
		err = p.AddRole(string(r.Bytes()))
	case factPermission:
		role := string(r.Bytes())
		err = p.GrantPermission(role, Permission{Access: Access(r.Byte()), Key: r.Bytes(), RangeEnd: r.Bytes()})
	case factUser:
		name, flags := string(r.Bytes()), r.Byte()
		err = p.AddUser(name, r.Bytes(), flags == flagNoPassword)
	case factGrant:
		err = p.GrantRole(string(r.Bytes()), string(r.Bytes()))
	case factEnabled:
		err = p.Enable(make([]byte, TokenKeyBytes))
	case factPrivilege:
		err = p.GrantPrivileges(string(r.Bytes()), Privileges(r.Byte()))
	default:
		r.Fail("a fact of the kind %d", kind)
	}
	if err != nil {
		r.Fail("%v", err)
	}
	return r.Done()
}
