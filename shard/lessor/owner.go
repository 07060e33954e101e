package lessor

// A request names its user in shard.LeaseRequest.User. The node that admitted it vouches for the name. A request without a user may
// do everything.
//
//	a user who is not root    own lease             lease without an owner    another user's lease
//	keep-alive                yes                   yes                       TTL 0
//	revoke                    yes                   the writable keys         denied
//	list the keys             the readable ones     the readable ones         denied
//
// etcd checks the keys of every lease instead, which takes a question to every node here. So keys that others have attached never block
// an owner. They give it no power either: it could let the lease expire.
//
// Nothing tells the holder of a lease without an owner from a user who has attached a key to it. If either could end
// it, each could delete the other's keys. If neither could revoke it, each could block the other. So a revoke deletes
// the keys that its user may write, and ends the lease only if these are all.
//
// Invariant: a keep-alive that succeeds for the owner, or for a lease without one, does not read the policy.

import (
	"slices"

	"github.com/kiloraft/kiloraft/internal/auth"
	"github.com/kiloraft/kiloraft/shard"
)

// The refusals name neither the owner nor a key.
var (
	errForeignLease  = &shard.DeniedError{Reason: "the lease belongs to another user; only that user and root may revoke it or list its keys"}
	errUnreadableKey = &shard.DeniedError{Reason: "the page begins at a key that the user may not read"}
	errUnwritableKey = &shard.DeniedError{Reason: "the lease has no owner, and the user may write none of its keys; " +
		"root may revoke it"}
	errListNeedsRoot      = &shard.DeniedError{Reason: "only root lists all leases"}
	errOwnerlessNeedsRoot = &shard.DeniedError{Reason: "only root grants a lease without an owner"}
)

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

// checkOwner returns errForeignLease if a lease belongs to another user.
func (t *term) checkOwner(q *request, l *lease) error {
	if l.owner == q.User || l.owner == "" {
		return nil
	}
	return t.requireRoot(q, errForeignLease)
}

// ownerOfGrant returns the owner of a new lease. While authentication is on, an admin grants as the user root.
func (t *term) ownerOfGrant(q *request) (string, error) {
	switch {
	case q.Ownerless:
		return "", t.requireRoot(q, errOwnerlessNeedsRoot)
	case q.User != "":
		return q.User, nil
	}
	if view, _ := t.cfg.Policy(); view.Policy().Enabled {
		return auth.Root, nil
	}
	return "", nil
}

// grantedBy reports whether a lease was granted by an attempt of a request's operation. Clients choose the IDs of their operations. So
// without the owner's name, a user could prepare a lease that another one takes for its own. l may be nil.
// owner is that of ownerOfGrant.
func (l *lease) grantedBy(q *request, owner string) bool {
	return l != nil && l.op == q.op && (l.owner == owner || l.owner == "" || owner == "")
}

// mayRevoke reports whether a revoke may go on. Otherwise the request has failed, or checkWritable has taken it over.
func (t *term) mayRevoke(q *request, l *lease) bool {
	if q.User == "" || q.User == l.owner || q.checked == l {
		return true
	}
	rights, err := t.rights(q)
	switch {
	case err != nil:
		t.fail(q, err)
	case rights.IsRoot():
		return true
	case l.owner != "":
		t.fail(q, errForeignLease)
	default:
		t.checkWritable(q, l, rights, shard.LeasedKey{Lease: l.id})
	}
	return false
}

// checkWritable serves a revoke again if the rights cover the lease's keys from a position on. A key that is attached meanwhile may be
// missed. Otherwise it deletes the keys that they cover.
func (t *term) checkWritable(q *request, l *lease, rights *auth.Rights, from shard.LeasedKey) {
	t.readKeys(q, from, func(p *page) {
		switch {
		case !allowsAll(rights, auth.Write, p.keys...):
			t.deleteWritable(q, rights, shard.LeasedKey{Lease: l.id}, 0)
		case p.next.Lease != 0:
			t.checkWritable(q, l, rights, p.next)
		default:
			q.checked = l
			t.serve(q)
		}
	})
}

// deleteWritable deletes the keys of a lease that the rights cover, from a position on, and answers a revoke. The lease
// stays alive. deletedAt is the revision of the deletes before the position, or 0 if there were none.
func (t *term) deleteWritable(q *request, rights *auth.Rights, from shard.LeasedKey, deletedAt shard.Revision) {
	if from.Lease == 0 {
		switch {
		case deletedAt != 0:
			t.answer(q, revoked(deletedAt))
		case q.retry || q.changed: // an earlier attempt, or somebody else, may have deleted them
			t.answer(q, revoked(revisionLost))
		default:
			t.fail(q, errUnwritableKey)
		}
		return
	}
	t.readKeys(q, from, func(p *page) {
		p.restrict(rights, auth.Write)
		batches := divide(p.keys, p.spans)
		if len(batches) == 0 {
			t.deleteWritable(q, rights, p.next, deletedAt)
			return
		}
		if len(batches) > 1 {
			p.next = batches[1][0]
		}
		q.changed = true
		d := namedDeletion(batches[0], min(len(batches[0]), shard.TransactionShardsMax), p.closed)
		d.done = func(revision shard.Revision, err error) {
			if err != nil {
				t.fail(q, shard.ErrUndetermined)
				return
			}
			t.deleteWritable(q, rights, p.next, max(deletedAt, revision))
		}
		t.sendDeletes(&t.medium.window, d)
	})
}

// hideUnreadable removes from a page what would reveal a key. It rejects a position that the user may not read: by
// watching where pages end, a user could find a hidden key by bisection.
func (t *term) hideUnreadable(q *request, p *page) error {
	rights, err := t.rights(q)
	if err != nil {
		return err
	}
	if !allowsAll(rights, auth.Read, q.From) {
		return errUnreadableKey
	}
	p.restrict(rights, auth.Read)
	return nil
}

// restrict leaves only the keys to which the rights give an access. The position of the next page is a key too, so it
// moves on to the first that they cover. That also skips any number of foreign keys in one step.
func (p *page) restrict(rights *auth.Rights, access auth.Access) {
	p.keys = slices.DeleteFunc(p.keys, func(k shard.LeasedKey) bool { return !allowsAll(rights, access, k) })
	if allowsAll(rights, access, p.next) {
		return
	}
	if key := rights.FirstAllowed(access, p.next.Key[1:]); key != nil {
		p.next = shard.LeasedKey{Lease: p.next.Lease, Key: shard.UserKey(key)}
	} else {
		p.next = shard.LeasedKey{}
	}
}

// allowsAll skips positions without a key.
func allowsAll(rights *auth.Rights, access auth.Access, keys ...shard.LeasedKey) bool {
	return !slices.ContainsFunc(keys, func(k shard.LeasedKey) bool { return len(k.Key) > 0 && !rights.AllowsKey(access, k.Key[1:]) })
}
