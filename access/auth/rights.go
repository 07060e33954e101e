package auth

import (
	"bytes"
	"slices"
	"sort"
)

// Rights is what one caller may do under one policy. It is immutable. A nil *Rights may do nothing.
type Rights struct {
	user        string
	root        bool
	password    []byte // User.password
	read, write spanSet
	privileges  Privileges // as they were granted
}

// Unrestricted is the rights of admins and nodes, and of everybody while authentication is off. They are root's, and no user's.
var Unrestricted = &Rights{root: true}

func newRights(p *Policy, u *User) *Rights {
	r := &Rights{user: u.Name, root: u.HasRole(Root)}
	if r.root {
		return r
	}
	for _, name := range u.Roles {
		r.privileges |= p.Role(name).Privileges
		for _, permission := range p.Role(name).Permissions {
			if permission.Access&Read != 0 {
				r.read = append(r.read, permission.span())
			}
			if permission.Access&Write != 0 {
				r.write = append(r.write, permission.span())
			}
		}
	}
	if r.HasPrivilege(Backup) {
		r.read = spanSet{{start: firstKey}}
	}
	r.read, r.write = r.read.merged(), r.write.merged()
	return r
}

// User returns the user's name. It is empty for Unrestricted.
func (r *Rights) User() string {
	if r == nil {
		return ""
	}
	return r.user
}

// IsRoot reports whether the caller may do everything.
func (r *Rights) IsRoot() bool { return r != nil && r.root }

// AllowsKey reports whether the caller has all of access to one key.
func (r *Rights) AllowsKey(access Access, key []byte) bool {
	return r != nil && (r.root || (access&Read == 0 || r.read.find(key) != nil) && (access&Write == 0 || r.write.find(key) != nil))
}

// FirstDenied returns the first key from a key on to which the caller lacks an access, which is Read or Write. It
// returns nil if there is none. The caller must not change the result.
func (r *Rights) FirstDenied(access Access, from []byte) []byte {
	switch {
	case !r.AllowsKey(access, from):
		return from
	case r.root:
		return nil
	case access == Write:
		return r.write.find(from).end
	}
	return r.read.find(from).end
}

// IncludesWrites reports whether r may write every key that other may. Neither is nil.
func (r *Rights) IncludesWrites(other *Rights) bool {
	return r.root || (!other.root && r.write.includes(other.write))
}

// Allows reports whether the caller has all of access to every key in [start, end). A nil end is unbounded. For a span without keys
// the caller needs access to start.
func (r *Rights) Allows(access Access, start, end []byte) bool {
	s := span{start, end}
	return r != nil && (r.root || (access&Read == 0 || r.read.covers(s)) && (access&Write == 0 || r.write.covers(s)))
}

// Includes reports whether a call that was admitted with the earlier rights may go on under r: the user is the same, and has lost
// nothing. The password is the caller's to compare; see SamePassword.
func (r *Rights) Includes(earlier *Rights) bool {
	switch {
	case r == Unrestricted:
		return true
	case r == nil || r.user != earlier.user:
		return false
	case r.root || earlier.root:
		return r.root
	}
	return earlier.Privileges()&^r.Privileges() == 0 && r.read.includes(earlier.read) && r.write.includes(earlier.write)
}

// SamePassword reports whether two rights of one user were derived under the same password.
func (r *Rights) SamePassword(other *Rights) bool {
	return r != nil && other != nil && bytes.Equal(r.password, other.password)
}

// span is the keys in [start, end). A nil end is unbounded.
type span struct{ start, end []byte }

// firstKey is the smallest key: none is empty. So a permission that begins here covers a span that begins at the empty key.
var firstKey = []byte{0}

func (p *Permission) span() span {
	switch {
	case len(p.RangeEnd) == 0:
		return span{p.Key, append(slices.Clip(p.Key), 0)}
	case len(p.RangeEnd) == 1 && p.RangeEnd[0] == 0:
		return span{p.Key, nil}
	}
	return span{p.Key, p.RangeEnd}
}

// spanSet is a set of keys. Its spans are sorted, and neither overlap nor touch.
type spanSet []span

// merged sorts and joins spans in place.
func (set spanSet) merged() spanSet {
	slices.SortFunc(set, func(a, b span) int { return bytes.Compare(a.start, b.start) })
	merged := set[:0]
	for _, s := range set {
		if len(merged) == 0 {
			merged = append(merged, s)
		} else if last := &merged[len(merged)-1]; !last.reaches(s.start) {
			merged = append(merged, s)
		} else if s.end == nil || !last.reaches(s.end) {
			last.end = s.end
		}
	}
	return slices.Clip(merged)
}

// reaches reports whether the span ends at or after a key.
func (s *span) reaches(key []byte) bool { return s.end == nil || bytes.Compare(s.end, key) >= 0 }

// find returns the span that has a key, or nil.
func (set spanSet) find(key []byte) *span {
	if len(key) == 0 {
		key = firstKey
	}
	i := sort.Search(len(set), func(i int) bool { return bytes.Compare(set[i].start, key) > 0 }) - 1
	if i < 0 || set[i].end != nil && bytes.Compare(key, set[i].end) >= 0 {
		return nil
	}
	return &set[i]
}

func (set spanSet) covers(s span) bool {
	found := set.find(s.start)
	return found != nil && (found.end == nil || s.end != nil && found.reaches(s.end))
}

func (set spanSet) includes(other spanSet) bool {
	return !slices.ContainsFunc(other, func(s span) bool { return !set.covers(s) })
}
