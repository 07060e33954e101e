package repository

// What all policies of a period allow, if only some of them were read.
//
// Each change adds 1 to a policy's Revision. If two reads are as many changes apart as they have differences, each
// user, password, role and permission that both have was there all the time. Two further changes are enough to take
// any right away and give it back, or to switch authentication on and off. Then nothing is certain but root.

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/kiloraft/kiloraft/access/auth"
	"github.com/kiloraft/kiloraft/internal/words"
)

const (
	// undoChanges is how many changes it takes to do something and to undo it, or to delete something and add it again.
	undoChanges = 2
	// undoEnableChanges is that for authentication without an administrator, who has to be appointed and dismissed.
	undoEnableChanges = 2 * undoChanges
	// namedMax bounds the users or roles in a note.
	namedMax = 20
)

// commonPolicy collects what successive policies all allow. The zero value allows everything.
type commonPolicy struct {
	previous *auth.Policy // that addNext was given
	shared   *auth.Policy // nil: authentication was off throughout
	latest   *auth.Policy // the last one whose root user has the root role, or nil
	hasGap   bool         // a policy that was never read may have forbidden anything
}

// addNext adds the policy of the next read, and all that may have existed since the one before.
func (c *commonPolicy) addNext(next *auth.Policy) {
	previous := c.previous
	if c.previous = next; previous == nil {
		previous = next
	}
	unexplained := unexplainedChanges(previous, next)
	hasGap := unexplained < 0 || unexplained >= undoChanges // it is negative after a recovery of the meta shard
	if !previous.Enabled && !next.Enabled {
		needed := undoChanges
		if !hasRoot(previous) && !hasRoot(next) {
			needed = undoEnableChanges
		}
		if unexplained < needed {
			return
		}
	}
	c.hasGap = c.hasGap || hasGap
	c.restrict(previous, true)
	c.restrict(next, unexplained == 0)
	c.dropRecreated(previous, next, unexplained)
}

// restrict removes what a policy lacks. Unless isDirect, a permission may have had a third access on its way there.
func (c *commonPolicy) restrict(other *auth.Policy, isDirect bool) {
	if hasRoot(other) {
		c.latest = other
	}
	if c.shared == nil {
		c.shared = other.Clone()
	}
	p := c.shared
	p.Revision = max(p.Revision, other.Revision)
	p.Roles = slices.DeleteFunc(p.Roles, func(r auth.Role) bool { return other.Role(r.Name) == nil })
	for i := range p.Roles {
		role := &p.Roles[i]
		theirs := accessByRange(other.Role(role.Name))
		for j := range role.Permissions {
			permission := &role.Permissions[j]
			access := theirs[rangeOf(*permission)]
			if !isDirect && access != permission.Access {
				access = 0
			}
			permission.Access &= access
		}
		role.Permissions = slices.DeleteFunc(role.Permissions, func(p auth.Permission) bool { return p.Access == 0 })
	}
	p.Users = slices.DeleteFunc(p.Users, func(u auth.User) bool { return other.User(u.Name) == nil })
	for i := range p.Users {
		u, theirs := &p.Users[i], other.User(p.Users[i].Name)
		u.Roles = slices.DeleteFunc(u.Roles, func(role string) bool { return !theirs.HasRole(role) })
		if !bytes.Equal(u.PasswordHash, theirs.PasswordHash) {
			u.PasswordHash, u.NoPassword = nil, theirs.NoPassword
		}
	}
}

// dropRecreated takes all rights from the users and roles that may have been deleted and added again.
func (c *commonPolicy) dropRecreated(a, b *auth.Policy, unexplained int) {
	for i, role := range c.shared.Roles {
		if compareRole(a, b, role.Name).recreationCost() <= unexplained {
			c.shared.Roles[i].Permissions = nil
		}
	}
	for i, u := range c.shared.Users {
		if compareUser(a.User(u.Name), b.User(u.Name), b).recreationCost() <= unexplained {
			c.shared.Users[i].Roles = nil
		}
	}
}

// result returns nil if nothing was forbidden. Otherwise authentication is on, and an administrator can log in: root,
// with the latest password. If root has none, the other users who had the root role throughout keep theirs.
func (c *commonPolicy) result() (*auth.Policy, error) {
	if c.shared == nil {
		return nil, nil
	}
	if c.latest == nil {
		return nil, ErrUncertainUsers
	}
	p, root := c.shared.Clone(), c.latest.User(auth.Root)
	revision := p.Revision
	_ = p.AddUser(auth.Root, nil, false) // unless it exists
	for i := range p.Users {
		u := &p.Users[i]
		isAdministrator := u.Name == auth.Root || (len(root.PasswordHash) == 0 && u.HasRole(auth.Root))
		if c.hasGap {
			u.Roles = nil
		}
		if latest := c.latest.User(u.Name); isAdministrator && latest != nil {
			u.PasswordHash, u.NoPassword = latest.PasswordHash, latest.NoPassword
			_ = p.GrantRole(u.Name, auth.Root) // that role always exists
		}
	}
	p.Enabled, p.Revision = true, revision
	return p, nil
}

func hasRoot(p *auth.Policy) bool {
	root := p.User(auth.Root)
	return root != nil && root.HasRole(auth.Root)
}

// unexplainedChanges returns how many changes between two policies have left no trace, at most.
func unexplainedChanges(a, b *auth.Policy) int {
	n := int(int64(b.Revision - a.Revision))
	if a.Enabled != b.Enabled {
		n--
	}
	for _, role := range a.Roles {
		if b.Role(role.Name) == nil {
			n--
		}
	}
	for _, u := range a.Users {
		if b.User(u.Name) == nil {
			n--
		}
	}
	for _, role := range b.Roles {
		if a.Role(role.Name) == nil {
			n -= 1 + len(role.Permissions)
			continue
		}
		permissions := comparePermissions(a.Role(role.Name), &role)
		n -= permissions.added + permissions.removed + min(compareRole(a, b, role.Name).recreationCost(), 0)
	}
	for _, u := range b.Users {
		if a.User(u.Name) == nil {
			n -= 1 + len(u.Roles)
			continue
		}
		t := compareUser(a.User(u.Name), &u, b)
		n -= t.added + t.removed + min(t.recreationCost(), 0)
	}
	return n
}

// A tally counts the parts of a user or role that two policies have. To add or remove one takes a change.
type tally struct{ added, removed, kept int }

// recreationCost returns how many more changes it takes to delete the user or role and add it again. It may be
// negative.
func (t tally) recreationCost() int { return undoChanges + t.kept - t.removed }

func comparePermissions(a, b *auth.Role) (t tally) {
	before := accessByRange(a)
	for _, p := range b.Permissions {
		if before[rangeOf(p)] == p.Access {
			t.kept++
		} else {
			t.added++
		}
		delete(before, rangeOf(p))
	}
	t.removed = len(before)
	return t
}

// compareRole counts the permissions of a role that both policies have, and its holders among the users of both.
func compareRole(a, b *auth.Policy, name string) tally {
	t := comparePermissions(a.Role(name), b.Role(name))
	for _, u := range a.Users {
		if !u.HasRole(name) {
			continue
		}
		if later := b.User(u.Name); later != nil && later.HasRole(name) {
			t.kept++
		} else if later != nil {
			t.removed++
		}
	}
	return t
}

// compareUser counts the roles and the password. The deletion of a role revokes it without a further change.
func compareUser(a, b *auth.User, later *auth.Policy) (t tally) {
	for _, role := range a.Roles {
		if b.HasRole(role) {
			t.kept++
		} else if role == auth.Root || later.Role(role) != nil {
			t.removed++
		}
	}
	t.added = len(b.Roles) - t.kept
	if !bytes.Equal(a.PasswordHash, b.PasswordHash) {
		t.removed++
	}
	return t
}

type keyRange struct{ key, end string }

func rangeOf(p auth.Permission) keyRange { return keyRange{string(p.Key), string(p.RangeEnd)} }

func accessByRange(r *auth.Role) map[keyRange]auth.Access {
	access := make(map[keyRange]auth.Access, len(r.Permissions))
	for _, p := range r.Permissions {
		access[rangeOf(p)] = p.Access
	}
	return access
}

// policyDifferences says what a strict policy lacks of the saved one.
func policyDifferences(saved, strict *auth.Policy, hasGap bool) (texts []string) {
	if !saved.Enabled {
		texts = append(texts, "authentication is enabled")
	}
	names := map[string][]string{}
	note := func(what, name string) { names[what] = append(names[what], fmt.Sprintf("%q", name)) }
	const (
		noUser, noRole, fewerPermissions = "users left out", "roles left out", "roles that lose permissions"
		noPassword, laterPassword        = "users who need a new password", "users who have their later password"
	)
	fewerRoles := "users who lose roles"
	if hasGap {
		fewerRoles += ", because some changes undid each other before the backup saw them"
	}
	for _, u := range saved.Users {
		kept := strict.User(u.Name)
		if kept == nil {
			note(noUser, u.Name)
			continue
		}
		if slices.ContainsFunc(u.Roles, func(role string) bool { return !kept.HasRole(role) }) {
			note(fewerRoles, u.Name)
		}
		if differs := !bytes.Equal(u.PasswordHash, kept.PasswordHash); differs && len(kept.PasswordHash) == 0 {
			note(noPassword, u.Name)
		} else if differs {
			note(laterPassword, u.Name)
		}
	}
	for _, role := range saved.Roles {
		if kept := strict.Role(role.Name); kept == nil {
			note(noRole, role.Name)
		} else if comparePermissions(&role, kept).kept < len(role.Permissions) {
			note(fewerPermissions, role.Name)
		}
	}
	for _, what := range []string{noUser, fewerRoles, noPassword, laterPassword, noRole, fewerPermissions} {
		all := names[what]
		if len(all) > namedMax {
			all = append(all[:namedMax], fmt.Sprint(len(all)-namedMax, " more"))
		}
		if len(all) > 0 {
			texts = append(texts, what+": "+words.List(all))
		}
	}
	return texts
}
