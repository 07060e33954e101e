package standby

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/kiloraft/kiloraft/access/auth"
)

// While an etcd before 3.6 has the alarm CORRUPT, it does not check who changes users and roles. Such a change also
// outlasts the fence, so it must not be copied after a cancellation either.
//
// Invariant: if the fence exposes users that protect the keys, the standby copies them when an attempt begins, and
// never again during that attempt. The attempt ends only while the source has those users, or on the operator's word.
// Until then `standby run` waits, as it does during any attempt.
//
// To promote with the frozen users instead would undo a revocation that root has made just before the fence.

var errUsersChanged = errors.New("etcd's users have changed since the promotion began, and a fenced etcd before " +
	"3.6 lets anybody change them")

func (*Cluster) fenceExposesUsers(context.Context) (bool, error) { return false, nil }

func (e *etcd) fenceExposesUsers(ctx context.Context) (bool, error) {
	for range e.cfg.Endpoints { // they answer in turn
		s, err := e.Status(ctx)
		if err != nil {
			return false, err
		}
		if !checksUsersWhileFenced(s.Version) {
			return true, nil
		}
	}
	return false, nil
}

// checksUsersWhileFenced is false for a version that it cannot parse.
func checksUsersWhileFenced(version string) bool {
	var major, minor int
	_, _ = fmt.Sscanf(version, "%d.%d", &major, &minor)
	return major > 3 || (major == 3 && minor >= 6)
}

// freezesUsers reports whether the invariant applies. Without authentication anybody can change users at any time.
func (p *promotion) freezesUsers(ctx context.Context) (bool, error) {
	if p.cfg.AcceptUserChanges {
		return false, nil
	}
	if exposes, err := p.source.fenceExposesUsers(ctx); err != nil || !exposes {
		return false, err
	}
	access, err := p.cfg.Standby.access(ctx, 0)
	if err != nil {
		return false, err
	}
	policy, err := auth.DecodeExport(access.Policy)
	return err == nil && policy.Enabled, err
}

// settleUsers copies the users for the last time before the fence, and reports whether they are frozen from now on.
func (p *promotion) settleUsers(ctx context.Context, s *session) (frozen bool, err error) {
	if frozen, err = p.freezesUsers(ctx); err != nil || (frozen && p.mayHaveFenced) {
		return frozen, err
	}
	if err := s.syncAccess(ctx, accessAgeMax); err != nil {
		return false, err
	}
	if frozen, err = p.freezesUsers(ctx); err != nil || !frozen { // that copy may have enabled authentication
		return false, err
	}
	return true, s.syncAccess(ctx, 0) // the users of etcd 3.4 may have come from the cache
}

// checkFrozenUsers returns errUsersChanged unless the source has the standby's users.
func (p *promotion) checkFrozenUsers(ctx context.Context) error {
	status, err := p.cfg.Standby.Status(ctx)
	if err != nil {
		return err
	}
	ours, err := p.cfg.Standby.access(ctx, 0)
	if err != nil {
		return err
	}
	theirs, err := p.source.access(ctx, 0)
	if err != nil {
		return err
	}
	users, err := newPolicies(p.source, status.Record, theirs, ours)
	if err != nil || users.areSame() {
		return err
	}
	return fmt.Errorf("%w (changed: %s)", errUsersChanged, users.differences())
}

// differences names the first few things that differ.
func (p policies) differences() string {
	const listedMax = 10
	var names []string
	if p.source.Enabled != p.standby.Enabled {
		names = append(names, "whether authentication is enabled")
	}
	theirs, ours := describeEntries(p.source), describeEntries(p.standby)
	for name, entry := range theirs {
		if ours[name] != entry {
			names = append(names, name)
		}
		delete(ours, name)
	}
	for name := range ours {
		names = append(names, name)
	}
	if slices.Sort(names); len(names) > listedMax {
		names = append(names[:listedMax], fmt.Sprintf("and %d more", len(names)-listedMax))
	}
	return strings.Join(names, ", ")
}

// describeEntries returns a text for each user and role, which changes when they do.
func describeEntries(p *auth.Policy) map[string]string {
	entries := map[string]string{}
	for _, u := range p.Users {
		entries[fmt.Sprintf("user %+.64q", u.Name)] += fmt.Sprintf("%x %v %q", u.PasswordHash, u.NoPassword, u.Roles)
	}
	for _, r := range p.Roles {
		entries[fmt.Sprintf("role %+.64q", r.Name)] += fmt.Sprintln(r.Permissions, r.Privileges)
	}
	return entries
}
