package auth

import (
	"strings"
	"sync"
)

// View is a policy with the rights of its users. It is safe for concurrent use.
//
// Rights are derived at their first use, and shared among users with the same roles. A record of 1 MiB could otherwise take
// gigabytes: 5,000 users with one role of 20,000 permissions.
type View struct {
	policy *Policy
	users  sync.Map // *Rights by the name of an existing user
	roles  sync.Map // *Rights by the names of all roles of a user
}

// NewView returns the view of a policy, which must not be changed afterwards.
func NewView(p *Policy) *View { return &View{policy: p} }

// Policy returns the policy. The caller must not change it.
func (v *View) Policy() *Policy { return v.policy }

// Rights returns the rights of a user, always the same pointer. It returns nil if there is no such user. It does not ask whether
// authentication is on.
func (v *View) Rights(user string) *Rights {
	if r, ok := v.users.Load(user); ok {
		return r.(*Rights)
	}
	u := v.policy.User(user)
	if u == nil {
		return nil
	}
	var roles strings.Builder
	for _, name := range u.Roles {
		roles.WriteByte(byte(len(name))) // at most NameBytesMax
		roles.WriteString(name)
	}
	shared, ok := v.roles.Load(roles.String())
	if !ok {
		shared, _ = v.roles.LoadOrStore(roles.String(), newRights(v.policy, u))
	}
	own := *shared.(*Rights)
	own.user, own.password = u.Name, u.password()
	r, _ := v.users.LoadOrStore(u.Name, &own)
	return r.(*Rights)
}
