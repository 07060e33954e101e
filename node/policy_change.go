package node

// A change of the policy has three phases:
//
//  1. Commit, by compare-and-put. The change checks its caller against the value that it replaces.
//  2. List the members. A node that registers later reads the record later, too.
//  3. Ask each to refresh its copy. Return when all have, or when the lease of any older copy has ended.
//
// Each commit writes the whole policy, and each node decodes it. So the changes that wait at a node share one commit
// (group commit). Each of them still sees the result of the one before, and checks its caller against that.
//
// If a clock fails, a node may hold an older copy after that. It hears of the change by other means (policy_heard.go).
//
// The last shortcut does not hold for a copy with authentication off, which never expires. So from the commit that switches it
// on, every change needs an answer from every member. The first that gets them marks the record as confirmed. To spare operators
// that state, all members are asked before that commit, too.

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kiloraft/kiloraft/access/auth"
	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/shard"
)

// policyChangesMax bounds the calls of Change that are under way on a node.
const policyChangesMax = 512

// policyGroupMax bounds the changes of one commit. Each takes a copy of the policy, all in one step.
const policyGroupMax = 64

// errAskFirst ends the commit of a change that switches authentication on before the members were asked.
var errAskFirst = errors.New("the members must be asked first")

// policyChange is one call of Change.
type policyChange struct {
	change   func(current *auth.View, next *auth.Policy) error
	done     func(*auth.Policy, error)
	deadline time.Duration // for the beginning of its commit
	asked    bool          // all members have answered before the commit
	alone    bool          // a commit that it shared has failed
}

// Change changes the policy, at most once. change gets the cluster's current policy, against which it checks its caller, and a
// clone of it, which it changes with the methods of auth.Policy. It runs as a step, and again if another change was faster. Its
// error is passed to done as it is.
//
// done gets the resulting policy when no node holds a valid copy that is older, also if nothing had to be changed. That takes
// 3.5 s if a node does not answer. If authentication may not be on at such a node, done gets the status Unavailable, whose
// message says whether the change was made. Other errors are package shard's.
func (c *PolicyCopy) Change(change func(current *auth.View, next *auth.Policy) error, done func(*auth.Policy, error)) {
	if c.changers.Add(1) > policyChangesMax {
		c.changers.Add(-1)
		done(nil, shard.ErrBusy)
		return
	}
	p := &policyChange{change: change, done: func(result *auth.Policy, err error) {
		c.changers.Add(-1)
		done(result, err)
	}}
	c.queue.Submit(func() { c.enqueue(p) })
}

// enqueue commits a node's changes in order, because they would only lose races against each other. Their later phases overlap.
func (c *PolicyCopy) enqueue(p *policyChange) {
	p.deadline = c.env.Now() + c.node.requestTimeout()
	if c.changes = append(c.changes, p); len(c.changes) == 1 {
		c.commitNext()
	}
}

func (c *PolicyCopy) commitNext() {
	for len(c.changes) > 0 && c.env.Now() >= c.changes[0].deadline {
		c.changes[0].done(nil, shard.ErrBusy) // its caller has probably left
		c.changes = slices.Delete(c.changes, 0, 1)
	}
	if len(c.changes) == 0 {
		return
	}
	p, group := c.changes[0], 1
	edit := func(current *catalog.PolicyRecord) (*catalog.PolicyRecord, error) {
		group = 1
		return c.edit(p, current, func(next *auth.Policy) *auth.Policy {
			next, group = c.addWaiting(next)
			return next
		})
	}
	c.catalog.ChangePolicy(c.held.Load().record, edit, func(record *catalog.PolicyRecord, err error) {
		c.endCommit(group, record, err)
	})
}

// endCommit passes on the outcome of a commit of the first n changes.
func (c *PolicyCopy) endCommit(n int, record *catalog.PolicyRecord, err error) {
	group := slices.Clone(c.changes[:n])
	if n > 1 && err != nil && !errors.Is(err, shard.ErrUndetermined) {
		for _, p := range group { // nothing was written, and the error may be about one of them, such as auth.ErrTooLarge
			p.alone = true
		}
		c.commitNext()
		return
	}
	c.changes = slices.Delete(c.changes, 0, n)
	c.commitNext()
	done := func(result *auth.Policy, err error) {
		for _, p := range group {
			p.done(result, err)
		}
	}
	switch {
	case errors.Is(err, errAskFirst):
		c.askBeforeEnabling(group[0])
	case err != nil:
		done(nil, err)
	default:
		c.spread(record, done)
	}
}

// addWaiting gets the result of the first change, and makes those that follow it. It returns their result, and the
// number of changes in that.
//
// It stops before a change that fails, because a refusal must rest on a policy that is committed. It also stops before
// one that switches authentication on or off, which has phases of its own.
func (c *PolicyCopy) addWaiting(policy *auth.Policy) (_ *auth.Policy, n int) {
	for n = 1; n < min(len(c.changes), policyGroupMax); n++ {
		p, next := c.changes[n], policy.Clone()
		if p.alone || c.env.Now() >= p.deadline {
			break
		}
		if err := p.change(auth.NewView(policy), next); err != nil || !bytes.Equal(next.TokenKey, policy.TokenKey) {
			break
		}
		policy = next
	}
	return policy, n
}

// edit makes the change p. extend adds the changes that share its commit.
func (c *PolicyCopy) edit(
	p *policyChange, current *catalog.PolicyRecord, extend func(*auth.Policy) *auth.Policy,
) (*catalog.PolicyRecord, error) {
	held := c.held.Load()
	view, next := held.view, current.Policy.Clone()
	if !current.HasPolicyOf(held.record) {
		view = auth.NewView(current.Policy)
	}
	if err := p.change(view, next); err != nil || next.Revision == current.Policy.Revision {
		return nil, err
	}
	if !p.alone && bytes.Equal(next.TokenKey, current.Policy.TokenKey) {
		next = extend(next)
	}
	if next.HasPrivileges() && !current.HasHistory() { // a record with a history is of that version already
		if err := c.node.ClusterVersions().Require(clusterversion.V16); err != nil {
			return nil, &shard.InvalidError{Field: "a role with privileges", Reason: err.Error()}
		}
	}
	if next.Enabled && !current.Policy.Enabled && !p.asked {
		return nil, errAskFirst
	}
	confirmed := current.Confirmed && bytes.Equal(next.TokenKey, current.Policy.TokenKey)
	record := &catalog.PolicyRecord{Policy: next, Confirmed: confirmed}
	if current.HasHistory() || c.node.gate().IsActive(clusterversion.V16) { // another node may have heard of it first
		record.ChangeUnixNanos = max(c.node.cfg.WallClock().UnixNano(), 1)
	}
	return record, nil
}

// ReadHistory is Read, and adds the changes that have led to the policy since one of its earlier revisions, as far as
// the cluster has them.
func (c *PolicyCopy) ReadHistory(after uint64, done func(auth.History, error)) {
	c.Read(func(_ *auth.View, err error) {
		if err != nil {
			done(auth.History{}, err)
			return
		}
		record := c.held.Load().record
		c.catalog.PolicyChanges(record, after, func(changes []auth.Change, err error) {
			done(auth.History{Policy: record.Policy, Changes: changes}, err)
		})
	})
}

func (c *PolicyCopy) askBeforeEnabling(p *policyChange) {
	c.refreshMembers(reportTimeout, func(silence error) {
		if silence != nil {
			p.done(nil, status.Errorf(codes.Unavailable, "kiloraft: authentication stays off, because switching it on needs every node: %v, and try again", silence))
			return
		}
		p.asked = true
		c.enqueue(p)
	})
}

// spread calls done when no node holds a valid copy that is older than a record which the meta shard has committed.
func (c *PolicyCopy) spread(record *catalog.PolicyRecord, done func(*auth.Policy, error)) {
	c.refreshMembers(policyWait, func(silence error) {
		switch {
		case !record.Policy.Enabled || record.Confirmed:
			done(record.Policy, nil)
		case silence != nil:
			done(nil, status.Errorf(codes.Unavailable,
				"kiloraft: the change is made and authentication is on, but a node may still serve without it: %v, and enable authentication again", silence))
		default:
			c.confirm(record.Policy.TokenKey, func() { done(record.Policy, nil) })
		}
	})
}

// confirm records that every member has stored a policy with this token key. If that fails, the next change does it.
func (c *PolicyCopy) confirm(tokenKey []byte, done func()) {
	c.catalog.ChangePolicy(c.held.Load().record, func(current *catalog.PolicyRecord) (*catalog.PolicyRecord, error) {
		if current.Confirmed || !bytes.Equal(current.Policy.TokenKey, tokenKey) {
			return nil, nil
		}
		return &catalog.PolicyRecord{Policy: current.Policy, Confirmed: true}, nil
	}, func(_ *catalog.PolicyRecord, err error) {
		if err != nil {
			c.log.Warn("failed to record that all nodes have enabled authentication; the next change to users or roles requires all nodes", "err", err)
		}
		done()
	})
}

// refreshRound asks all members to refresh their copies. It belongs to the queue of the PolicyCopy.
type refreshRound struct {
	copy   *PolicyCopy
	listed bool
	silent []member    // have not confirmed yet
	done   func(error) // nil after the end
}

// refreshMembers calls done when all members have refreshed their copies. Otherwise it calls done after wait, never earlier, with
// an error that says who has not, and what to do.
func (c *PolicyCopy) refreshMembers(wait time.Duration, done func(silence error)) {
	r := &refreshRound{copy: c, done: done}
	c.env.AfterFunc(wait, c.queue, r.end)
	r.list()
}

func (r *refreshRound) list() {
	c := r.copy
	c.node.listMembers(func(error) { r.later(r.list) }, func(members []member) {
		c.queue.Submit(func() {
			r.listed, r.silent = true, slices.Clone(members)
			for _, m := range members {
				r.ask(m)
			}
		})
	})
}

func (r *refreshRound) ask(m member) {
	c, own := r.copy, r.copy.node.cfg.Identity
	answer := func(err error) {
		if err != nil {
			r.later(func() { r.ask(m) })
			return
		}
		c.queue.Submit(func() {
			if r.silent = slices.DeleteFunc(r.silent, func(s member) bool { return s.id == m.id }); len(r.silent) == 0 {
				r.end()
			}
		})
	}
	if m.id == own.Node {
		c.Refresh(own.Cluster, m.id, answer)
		return
	}
	c.node.cfg.Peers.RefreshPolicy(m.address, own.Cluster, m.id, policyWait, answer)
}

// later repeats a step after a pause, unless the round has ended by then.
func (r *refreshRound) later(step func()) {
	r.copy.node.afterOn(r.copy.queue, policyBackoff, func() {
		if r.done != nil {
			step()
		}
	})
}

func (r *refreshRound) end() {
	if done := r.done; done != nil {
		r.done = nil
		done(r.silence())
	}
}

func (r *refreshRound) silence() error {
	if !r.listed {
		return errors.New("the meta shard does not list the nodes; start a majority of its replicas")
	}
	if len(r.silent) == 0 {
		return nil
	}
	var nodes []string
	for _, m := range r.silent {
		nodes = append(nodes, fmt.Sprintf("node %d (%s) is unreachable", m.id, m.address))
	}
	return fmt.Errorf("%s; start each or remove it with `kiloraft node decommission`", strings.Join(nodes, ", "))
}
