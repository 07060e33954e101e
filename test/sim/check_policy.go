package sim

import (
	"fmt"
	"slices"
	"strings"

	"github.com/kiloraft/kiloraft/access/auth"
	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/shard"
)

// The checks of users and roles:
//
//   - After a change has returned, no node holds a valid copy from before it with authentication on. This
//     holds only as long as no clock has had a fault.
//   - Whatever the clocks do, no write of a deleted user is executed that began after the deletion had returned, and
//     the user sees nothing that was written after that.
//   - After a change has returned with authentication on, no node holds a valid copy from before it at all.
//   - A change takes effect once if it has succeeded, at most once if that is not known, and never if it was refused.
//   - With authentication on, its caller was root in the policy that it has replaced.
//   - Once everything is healed, every copy is valid and current.

// policyLog is what the meta shard's log and the callers of changes know about the policy.
type policyLog struct {
	record *catalog.PolicyRecord // the newest
	// The highest revisions that a change has returned: any, and one with authentication on.
	returned, returnedOn uint64
	lastOff              uint64 // the highest revision with authentication off
	clockFailed          bool   // some node's clock has had a fault
	// By the name of the user that each change adds; see policyWorkload.
	applied, refused map[string]bool
}

func newPolicyLog() policyLog {
	none, _ := catalog.DecodePolicyRecord(nil)
	return policyLog{record: none, applied: make(map[string]bool), refused: make(map[string]bool)}
}

// checkPolicyRecord checks a new value of the record.
func (ck *Checker) checkPolicyRecord(value []byte) {
	p := &ck.policy
	record, err := catalog.DecodePolicyRecord(slices.Clone(value))
	if ck.check(err); err != nil {
		return
	}
	if record.HasHistory() && ck.versions.active < clusterversion.V16 {
		ck.Fail("the record of the policy has a history at cluster version %d", ck.versions.active)
	}
	before := p.record.Policy
	marks := 0 // of the changes that share the commit; the policies between them are in no log
	for _, u := range record.Policy.Users {
		if strings.Contains(u.Name, "/") && before.User(u.Name) == nil {
			marks++
		}
	}
	for _, u := range record.Policy.Users {
		caller, _, isMark := strings.Cut(u.Name, "/")
		switch {
		case !isMark || before.User(u.Name) != nil:
			continue
		case p.applied[u.Name]:
			ck.Fail("the change %s of the policy takes effect twice", u.Name)
		case p.refused[u.Name]:
			ck.Fail("the change %s of the policy takes effect after it was refused", u.Name)
		case u.NoPassword, marks == 1 && before.Enabled && !auth.NewView(before).Rights(caller).IsRoot():
			ck.Fail("the change %s replaces revision %d of the policy, in which its caller is not root", u.Name, before.Revision)
		}
		p.applied[u.Name] = true
	}
	p.record = record
	if !record.Policy.Enabled {
		p.lastOff = record.Policy.Revision
	}
}

// policyChangeSucceeded is called when a change has returned a policy.
func (ck *Checker) policyChangeSucceeded(name string, result *auth.Policy) {
	p := &ck.policy
	if !p.applied[name] {
		ck.Fail("the change %s of the policy has succeeded, and is in no log", name)
	}
	p.returned = max(p.returned, result.Revision)
	if result.Enabled {
		p.returnedOn = max(p.returnedOn, result.Revision)
	}
	for n := range ck.cluster.servingNodes {
		ck.checkPolicyCopy(n)
	}
}

// policyChangeRefused is called when a change has returned an error that says that nothing was done.
func (ck *Checker) policyChangeRefused(name string, err error) {
	if ck.policy.refused[name] = true; ck.policy.applied[name] {
		ck.Fail("the change %s of the policy has taken effect, and is refused: %v", name, err)
	}
}

// checkPolicyCopy is called after each step of a node. Between steps a copy can only become stale. A store that went back in time
// has forgotten what it has confirmed.
func (ck *Checker) checkPolicyCopy(n *Node) {
	p := &ck.policy
	p.clockFailed = p.clockFailed || (n.Up() && n.env.ClockError() != ClockError{})
	if p.returned == 0 || !n.Serving() || n.fromImage || n.outdated {
		return
	}
	view, valid := n.node.Policy().View()
	switch held := view.Policy(); {
	case !valid:
	case held.Enabled && held.Revision < p.returned && !p.clockFailed:
		ck.Fail("%s holds a valid copy of revision %d of the policy after revision %d has returned", n.Name, held.Revision, p.returned)
	case !held.Enabled && held.Revision < p.returnedOn:
		ck.Fail("%s serves with authentication off, by revision %d of the policy, after revision %d has returned with it on", n.Name, held.Revision, p.returnedOn)
	}
}

// isShutOut reports whether a guest's deletion has returned, and authentication has been on ever since.
func (ck *Checker) isShutOut(c *guestCall) bool {
	return c.guest.revokedIn > ck.policy.lastOff && !c.node.fromImage && !c.node.outdated
}

// checkGuestWrote is called when a guest's write has been executed.
func (ck *Checker) checkGuestWrote(c *guestCall, kind shard.Kind) {
	if c.forbidden && ck.isShutOut(c) {
		ck.Fail("a deleted user has written: %s sent a %s to %s after the deletion had returned",
			c.guest.name, kind.Name(), c.node.Name)
	}
}

// checkGuestSaw is called for each version that a node lets a guest see.
func (ck *Checker) checkGuestSaw(c *guestCall, revision shard.Revision) {
	if last := c.guest.lastVisible; last != 0 && revision > last && ck.isShutOut(c) {
		ck.Fail("a deleted user has read: %s gets revision %d from %s, and was deleted at revision %d",
			c.guest.name, revision, c.node.Name, last)
	}
}

func hasValidCopy(n *Node) bool {
	_, valid := n.node.Policy().View()
	return valid
}

// whyPolicyLags returns which node has no valid and current copy, or "". A node that has never heard of users does not look for them.
func (c *Cluster) whyPolicyLags() string {
	if !c.hasPolicy {
		return ""
	}
	newest := c.checker.policy.record.Policy.Revision
	for n := range c.servingNodes {
		view, valid := n.node.Policy().View()
		if held := view.Policy().Revision; !valid || held != newest && held != 0 {
			return fmt.Sprintf("%s has revision %d of the policy, not %d, or is stale", n.Name, held, newest)
		}
	}
	return ""
}
