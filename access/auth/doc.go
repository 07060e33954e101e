// Package auth has the policy of a cluster: its users, their roles, and the keys that each role may read and write. It follows
// etcd's model, and its errors are etcd's (package rpctypes). The package does no I/O and reads no clock.
//
//	next := policy.Clone()
//	err := next.GrantRole("app", "reader")      // change.go; next.Revision grows if anything changed
//	record, err := next.Encode()                // record.go; the meta shard stores it
//
//	view := auth.NewView(next)                  // view.go; what a node enforces
//	rights, err := view.CheckToken(token, now)  // token.go
//	ok := rights.Allows(auth.Read, start, end)  // rights.go; or Permits for an Operation of a request
//
// A role may also have privileges, which are rights to the cluster itself (privilege.go). The table of RPCs says which
// calls each of them allows.
//
// A backup needs every past state of the policy. history.go has the changes from which these follow.
//
// The policy also has the revoked certificates (revocations.go).
//
// Keys are those of users, without the prefix of their keyspace.
//
// # Invariants
//
//   - A change that fails leaves the policy as it was.
//   - While authentication is on, the user root exists and has the role root.
//   - A span is allowed only if the union of the user's ranges covers all of it.
//   - A policy without privileges has the bytes that it had before there were any.
//   - A token ends with a change of its user's password, with its user, and when authentication is switched off. It also has an
//     expiry, which a node puts off while the token is in use there (package authn).
package auth
