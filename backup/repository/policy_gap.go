package repository

// What a restore does if the changes between two reads of the policy are missing.
//
// Each change adds 1 to a policy's Revision, so the number of changes is known. If their differences do not explain it,
// some have undone each other. Two are enough to revoke any right and grant it again, or to switch authentication on
// and off.

import (
	"bytes"
	"fmt"
	"slices"
	"strings"

	"github.com/kiloraft/kiloraft/access/auth"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/shard"
)

// A Side chooses between the users and roles that were saved before a point and those that were saved after it.
type Side int

const (
	NoSide Side = iota
	LastSaved
	NextSaved
)

const (
	// undoChanges is how many changes it takes to do something and to undo it.
	undoChanges = 2
	// undoEnableChanges is that for authentication without an administrator, who has to be appointed and dismissed.
	undoEnableChanges = 2 * undoChanges
	// namedMax bounds the users or roles in a message.
	namedMax = 20
)

// choosePolicy returns one of the policies that a revision may have had, and a note unless they are all the same.
func choosePolicy(candidates []*auth.Policy, side Side, r shard.Revision) (_ *auth.Policy, note string, _ error) {
	first, last := candidates[0], candidates[len(candidates)-1]
	isSame, isOpen := true, true
	for i, later := range candidates[1:] {
		earlier := candidates[i]
		isSame = isSame && len(auth.Difference(earlier, later)) == 0 && later.Revision-earlier.Revision < undoChanges
		isOpen = isOpen && staysDisabled(earlier, later)
	}
	if isSame {
		return first, "", nil
	}
	text := fmt.Sprintf("users or roles changed around revision %d (%s), and the backup does not say exactly when",
		r, describeDifference(first, last))
	switch {
	case side == NextSaved:
		return last, text + "; restoring those that were saved next, which may allow access that was granted later", nil
	case side == LastSaved:
		return first, text + "; restoring those that were last saved before, which may allow access that had been " +
			"revoked", nil
	case isOpen:
		return first, text + "; authentication was off, so restoring those that were last saved before", nil
	}
	return nil, "", refuse(ErrUncertainUsers, "%s", text)
}

// staysDisabled reports whether authentication was off in two policies, and all the time in between.
func staysDisabled(earlier, later *auth.Policy) bool {
	needed := undoChanges
	if !hasRoot(earlier) && !hasRoot(later) {
		needed = undoEnableChanges
	}
	changes := later.Revision - earlier.Revision // it is huge after a recovery of the meta shard
	return !earlier.Enabled && !later.Enabled && changes < uint64(auth.ChangesMin(earlier, later)+needed)
}

func hasRoot(p *auth.Policy) bool {
	root := p.User(auth.Root)
	return root != nil && root.HasRole(auth.Root)
}

// describeDifference says what has changed from one policy to a later one.
func describeDifference(earlier, later *auth.Policy) string {
	var texts []string
	switch {
	case !earlier.Enabled && later.Enabled:
		texts = append(texts, "authentication was enabled")
	case earlier.Enabled && !later.Enabled:
		texts = append(texts, "authentication was disabled")
	}
	list := func(what string, names []string) {
		if len(names) > namedMax {
			names = append(names[:namedMax], fmt.Sprint(len(names)-namedMax, " more"))
		}
		if len(names) > 0 {
			texts = append(texts, what+": "+words.List(names))
		}
	}
	users := func(p *auth.Policy, matches func(auth.User) bool) (names []string) {
		for _, u := range p.Users {
			if matches(u) {
				names = append(names, fmt.Sprintf("%q", u.Name))
			}
		}
		return names
	}
	roles := func(p *auth.Policy, matches func(auth.Role) bool) (names []string) {
		for _, role := range p.Roles {
			if matches(role) {
				names = append(names, fmt.Sprintf("%q", role.Name))
			}
		}
		return names
	}
	list("users added", users(later, func(u auth.User) bool { return earlier.User(u.Name) == nil }))
	list("users deleted", users(earlier, func(u auth.User) bool { return later.User(u.Name) == nil }))
	list("users with another password", users(earlier, func(u auth.User) bool {
		other := later.User(u.Name)
		return other != nil && (!bytes.Equal(u.PasswordHash, other.PasswordHash) || u.NoPassword != other.NoPassword)
	}))
	list("users with other roles", users(earlier, func(u auth.User) bool {
		other := later.User(u.Name)
		return other != nil && !slices.Equal(u.Roles, other.Roles)
	}))
	list("roles added", roles(later, func(role auth.Role) bool { return earlier.Role(role.Name) == nil }))
	list("roles deleted", roles(earlier, func(role auth.Role) bool { return later.Role(role.Name) == nil }))
	list("roles with other permissions", roles(earlier, func(role auth.Role) bool {
		other := later.Role(role.Name)
		return other != nil && !slices.EqualFunc(role.Permissions, other.Permissions, isSamePermission)
	}))
	list("roles with other privileges", roles(earlier, func(role auth.Role) bool {
		other := later.Role(role.Name)
		return other != nil && role.Privileges != other.Privileges
	}))
	if len(texts) == 0 {
		return "the changes undid each other, so the users and roles are the same before and after"
	}
	return strings.Join(texts, "; ")
}

func isSamePermission(a, b auth.Permission) bool {
	return a.Access == b.Access && bytes.Equal(a.Key, b.Key) && bytes.Equal(a.RangeEnd, b.RangeEnd)
}
