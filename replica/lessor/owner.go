package lessor

// A record names the user who granted the lease, its owner. That keeps the repeated grants of users apart, and names
// the presumed holder (rights.go). A lease has no owner if it was imported, or granted while authentication was off.

import "github.com/kiloraft/kiloraft/access/auth"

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
