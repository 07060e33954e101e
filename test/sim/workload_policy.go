package sim

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/kiloraft/kiloraft/access/auth"
	"github.com/kiloraft/kiloraft/shard"
)

// policyWorkload changes users and roles, at any node. Besides what it is for, each change adds a user without rights as its mark,
// by which the log shows when it took effect. The mark's name is the caller's, a slash and a number.
type policyWorkload struct {
	workload *Workload
	changes  int
}

// deputies are users who get and lose the role root.
var deputies = []string{"ann", "bob"}

// policyMarksMax bounds the marks in the policy.
const policyMarksMax = 4

// guestPrefix begins the names of guests (workload_guests.go).
const guestPrefix = "guest"

// start makes random changes until the workload stops, and lets guests call.
func (p *policyWorkload) start() {
	p.startChanges()
	p.startGuests()
}

// startChanges makes changes that overlap.
func (p *policyWorkload) startChanges() {
	c, l := p.workload.cluster, p.workload.cluster.loop
	l.After(l.between(0, 600*time.Millisecond), "change the policy", func() {
		if p.workload.stopped {
			return
		}
		p.startChanges()
		n, deputy := c.nodes[l.rand.IntN(len(c.nodes))], deputies[l.rand.IntN(len(deputies))]
		edit := []func(*auth.Policy) error{p.enable(), p.enable(), grantRoot(deputy), grantRoot(deputy), revokeRoot(deputy), revokeRoot(deputy)}[l.rand.IntN(6)]
		if l.chance(50) {
			edit = disable
		}
		if n.Serving() {
			p.change(n, []string{auth.Root, deputies[0], deputies[1]}[l.rand.IntN(3)], edit, func(error) {})
		}
	})
}

// change asks a node for a change, as a caller who must be root while authentication is on.
func (p *policyWorkload) change(n *Node, caller string, edit func(*auth.Policy) error, done func(error)) {
	p.changes++
	ck, mark := p.workload.cluster.checker, fmt.Sprintf("%s/%d", caller, p.changes)
	n.node.Policy().Change(func(current *auth.View, next *auth.Policy) error {
		if current.Policy().Enabled && !current.Rights(caller).IsRoot() {
			return rpctypes.ErrGRPCPermissionDenied
		}
		if err := addMark(next, mark, ck.policy.applied); err != nil {
			return err
		}
		return edit(next)
	}, func(result *auth.Policy, err error) {
		n.event("the change %s of the policy returns %v", mark, err)
		switch {
		case err == nil:
			ck.policyChangeSucceeded(mark, result)
		case !errors.Is(err, shard.ErrUndetermined) && !strings.Contains(err.Error(), "the change is made"):
			ck.policyChangeRefused(mark, err)
		}
		done(err)
	})
}

// addMark also adds the users that edits need, and removes another mark if there are too many, and the log has
// shown it. A mark has NoPassword if its caller is not root in the policy that the change edits.
func addMark(next *auth.Policy, mark string, applied map[string]bool) error {
	var err error
	caller, _, _ := strings.Cut(mark, "/")
	forbidden := next.Enabled && !auth.NewView(next.Clone()).Rights(caller).IsRoot()
	if next.User(auth.Root) == nil {
		for _, name := range append([]string{auth.Root}, deputies...) {
			err = errors.Join(err, next.AddUser(name, nil, false), next.GrantRole(name, auth.Root))
		}
	}
	other := slices.IndexFunc(next.Users, func(u auth.User) bool { return applied[u.Name] })
	if len(next.Users) > len(deputies)+policyMarksMax && next.User(mark) == nil && other >= 0 {
		err = errors.Join(err, next.DeleteUser(next.Users[other].Name))
	}
	return errors.Join(err, next.AddUser(mark, nil, forbidden))
}

// withoutGuests returns an edit that first deletes all guests.
func withoutGuests(edit func(*auth.Policy) error) func(*auth.Policy) error {
	return func(next *auth.Policy) error {
		var err error
		for _, u := range slices.Clone(next.Users) {
			if strings.HasPrefix(u.Name, guestPrefix) {
				err = errors.Join(err, next.DeleteUser(u.Name))
			}
		}
		return errors.Join(err, edit(next))
	}
}

// enable returns an edit with a token key of its own.
func (p *policyWorkload) enable() func(*auth.Policy) error {
	key := binary.BigEndian.AppendUint64(make([]byte, auth.TokenKeyBytes-8), uint64(p.changes))
	return func(next *auth.Policy) error { return next.Enable(key) }
}

func disable(next *auth.Policy) error {
	next.Disable()
	return nil
}

func grantRoot(user string) func(*auth.Policy) error {
	return func(next *auth.Policy) error { return next.GrantRole(user, auth.Root) }
}

func revokeRoot(user string) func(*auth.Policy) error {
	return func(next *auth.Policy) error { return next.RevokeRole(user, auth.Root) }
}
