package etcdimport

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"unicode/utf8"

	"go.etcd.io/etcd/api/v3/authpb"
	"google.golang.org/grpc/status"

	"github.com/kiloraft/kiloraft/access/auth"
	"github.com/kiloraft/kiloraft/etcd/etcdsnapshot"
)

// policy is the users and roles of the source, as the target can store them.
type policy struct {
	auth.Policy
	record   []byte   // equal policies have equal records
	warnings []string // about what was left out
}

// newPolicy makes the changes that the target will make, so it fails if the target would. Every user keeps the rights that etcd gives.
func newPolicy(a etcdsnapshot.Auth) (*policy, error) {
	p := &policy{}
	for _, role := range a.Roles {
		if err := p.addRole(role); err != nil {
			return nil, fmt.Errorf("role %s: %s", quoted(role.Name), reason(err))
		}
	}
	for _, user := range a.Users {
		if err := p.addUser(user); err != nil {
			return nil, fmt.Errorf("user %s: %s", quoted(user.Name), reason(err))
		}
	}
	if a.Enabled {
		if err := p.Enable(make([]byte, auth.TokenKeyBytes)); err != nil { // the target makes its own key
			return nil, fmt.Errorf("authentication is on: %s", reason(err))
		}
	}
	p.Revision = math.MaxUint64 // takes as much room as any that the target may reach
	var err error
	if p.record, err = p.Encode(); err != nil {
		return nil, errors.New(reason(err))
	}
	return p, nil
}

// CheckUsers returns an ErrUsers unless Kiloraft can store the users and roles.
func CheckUsers(a etcdsnapshot.Auth) error {
	if _, err := newPolicy(a); err != nil {
		return fmt.Errorf("%w: %w", ErrUsers, err)
	}
	return nil
}

// reason returns the text of an error of package auth, without the name of a server.
func reason(err error) string {
	return strings.TrimPrefix(strings.TrimPrefix(status.Convert(err).Message(), "kiloraft: "), "etcdserver: ")
}

func (p *policy) isEmpty() bool { return len(p.Users)+len(p.Roles) == 0 }

// hasAll reports whether there are users and roles of all the names that another policy has.
func (p *policy) hasAll(other *auth.Policy) bool {
	return !slices.ContainsFunc(other.Users, func(u auth.User) bool { return p.User(u.Name) == nil }) &&
		!slices.ContainsFunc(other.Roles, func(r auth.Role) bool { return p.Role(r.Name) == nil })
}

var errNameNotText = errors.New("the name is not UTF-8")

// addRole unites permissions for the same range, of which etcd may have several. Older versions of etcd also store ranges without keys.
func (p *policy) addRole(role *authpb.Role) error {
	name := string(role.Name)
	if !utf8.ValidString(name) {
		return errNameNotText
	}
	if err := p.AddRole(name); err != nil {
		return err
	}
	var last auth.Permission
	for _, given := range slices.SortedFunc(slices.Values(role.KeyPermission), compareRanges) {
		permission := auth.PermissionOf(given)
		if bytes.Equal(last.Key, given.Key) && bytes.Equal(last.RangeEnd, given.RangeEnd) {
			permission.Access |= last.Access
		}
		if last = permission; p.GrantPermission(name, permission) != nil {
			p.warnings = append(p.warnings, fmt.Sprintf("left out: a permission of role %s that allows nothing",
				quoted(role.Name)))
		}
	}
	return nil
}

func compareRanges(a, b *authpb.Permission) int {
	return cmp.Or(bytes.Compare(a.Key, b.Key), bytes.Compare(a.RangeEnd, b.RangeEnd))
}

func (p *policy) addUser(user *authpb.User) error {
	name := string(user.Name)
	if !utf8.ValidString(name) {
		return errNameNotText
	}
	noPassword := user.GetOptions().GetNoPassword()
	if !noPassword && len(user.Password) > 0 {
		if err := auth.CheckHash(user.Password); err != nil {
			return err
		}
	}
	if err := p.AddUser(name, user.Password, noPassword); err != nil {
		return err
	}
	for _, role := range user.Roles {
		if p.GrantRole(name, role) != nil {
			p.warnings = append(p.warnings, fmt.Sprintf("left out: the role %s of user %s, which does not exist", quoted([]byte(role)), quoted(user.Name)))
		}
	}
	return nil
}
