package lessor

// The rule is etcd's. A user may renew a lease, revoke it, or attach a key to it if the user may write all of its keys.
// Listing the keys, or all leases, needs the right to read all of them. A request names its user in
// shard.LeaseRequest.User, for which the node that admitted it vouches. A request without a user has root's rights.
//
// The lessor may have to search for the keys (check.go). While a search is slow, or a shard
// does not answer it, a session must not end for that reason. So the presumed holder, which is the user who granted the
// lease or anybody if that is not known, may then renew and attach, unless a search has found a key against that user.
//
// Before cluster version 15 nodes do not ask before they attach a key, so a stranger's key could lock the holder out.
// Until then the user who granted a lease is not checked.

import (
	"errors"
	"slices"

	"github.com/kiloraft/kiloraft/access/auth"
	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/sharedlease"
)

// The refusals name no key.
var (
	errUnwritableKey = &shard.DeniedError{Reason: "the lease has a key that the user may not write; renewing or " +
		"revoking a lease, or attaching a key to it, requires write permission on all of its keys"}
	errUnreadableKey = &shard.DeniedError{Reason: "a leased key is outside the user's permissions; listing requires " +
		"read permission on all keys of the leases"}
	errOwnerlessNeedsRoot = &shard.DeniedError{Reason: "only root restores or imports leases"}
)

// errChecking is no answer: the request has to wait for a check.
var errChecking = errors.New("the keys of the lease are being checked")

// rights returns the rights of a request's user. It fails with ErrBusy while the node's copy of the policy is stale.
func (t *term) rights(q *request) (*auth.Rights, error) {
	if q.User == "" {
		return auth.Unrestricted, nil
	}
	switch view, valid := t.cfg.Policy(); {
	case !valid:
		return nil, shard.ErrBusy
	case !view.Policy().Enabled:
		return auth.Unrestricted, nil
	default:
		return view.Rights(q.User), nil
	}
}

// requireRoot returns refusal unless a request's user is root.
func (t *term) requireRoot(q *request, refusal error) error {
	rights, err := t.rights(q)
	if err == nil && !rights.IsRoot() {
		return refusal
	}
	return err
}

// protectShared refuses a request that names a lease of client.WithTTL, unless it comes from a restore or an import.
// These cannot say so before cluster version 15. Until then only clients refuse.
func (t *term) protectShared(q *request, id shard.LeaseID) error {
	switch {
	case !sharedlease.IsID(id) || !t.cfg.Gate.IsActive(clusterversion.V15):
		return nil
	case q.Ownerless:
		return t.requireRoot(q, errOwnerlessNeedsRoot)
	case q.kind == shard.KindGrant:
		return sharedlease.ErrReserved
	}
	return sharedlease.ErrControl
}

// authorize returns nil if a request may renew a lease, revoke it, or attach keys to it. It may begin a check. After
// errChecking the caller passes the request to awaitChecks.
func (t *term) authorize(q *request, l *lease) error {
	if err := t.protectShared(q, l.id); err != nil {
		return err
	}
	if q.User == l.owner && !t.cfg.Gate.IsActive(clusterversion.V15) {
		return nil
	}
	rights, err := t.rights(q)
	switch {
	case err != nil:
		return err
	case rights == nil: // the user was deleted
		return errUnwritableKey
	case rights.IsRoot() || slices.Contains(l.verdicts, verdict{rights, findingAllowed}):
		return nil
	case l.verdicts.allow(rights):
		l.verdicts.add(verdict{rights, findingAllowed}) // spares the next comparison, and frees an older policy
		return nil
	}
	c, last := t.checkFor(q, l, rights), l.verdicts.of(q.User)
	presumed := q.kind != shard.KindRevoke && (l.owner == q.User || l.owner == "") && last != findingDenied
	switch {
	case c.finding == findingAllowed:
		return nil
	case c.finding == findingDenied:
		return errUnwritableKey
	case presumed && (q.overdue || c.finding == findingIncomplete || last == findingIncomplete):
		return nil
	case c.finding == findingIncomplete:
		return shard.ErrUnavailable
	}
	return errChecking
}

// admitAttach calls next if a request's user may attach keys to its leases. Otherwise the request fails, or waits for
// checks. A lease that is dead is left to the put.
func (t *term) admitAttach(q *request, next func()) {
	if q.User == "" {
		next()
		return
	}
	ids, checking := slices.Clip(q.IDs), false
	for _, k := range q.Keys {
		ids = append(ids, k.Lease)
	}
	for _, id := range slices.Compact(ids) {
		l := t.leases[id]
		if !l.alive() || sharedlease.IsID(id) {
			continue
		}
		switch err := t.authorize(q, l); {
		case err == errChecking:
			checking = true
		case err != nil:
			t.fail(q, err)
			return
		}
	}
	if checking {
		t.awaitChecks(q)
		return
	}
	next()
}

// requireReadable checks a page of keys, with the positions at which it and the next one begin. Otherwise a user could
// find a hidden key by bisection.
func (t *term) requireReadable(q *request, p *page) error {
	rights, err := t.rights(q)
	hidden := func(k shard.LeasedKey) bool { return len(k.Key) > 0 && !rights.AllowsKey(auth.Read, k.Key[1:]) }
	if err == nil && (hidden(q.From) || hidden(p.next) || slices.ContainsFunc(p.keys, hidden)) {
		return errUnreadableKey
	}
	return err
}

// checkReadable passes nil to done if a request's user may read all keys of some leases.
func (t *term) checkReadable(q *request, leases []shard.Lease, done func(error)) {
	rights, err := t.rights(q)
	if err != nil || len(leases) == 0 || rights.Allows(auth.Read, nil, nil) {
		done(err)
		return
	}
	checks := checkSet{}
	for _, l := range leases {
		checks[l.ID] = []*check{{verdict: verdict{rights: rights}}}
	}
	t.examine(checks, auth.Read, func() {
		var err error
		for _, l := range leases {
			switch checks[l.ID][0].finding {
			case findingDenied:
				done(errUnreadableKey)
				return
			case findingIncomplete:
				err = shard.ErrUnavailable
			}
		}
		done(err)
	})
}
