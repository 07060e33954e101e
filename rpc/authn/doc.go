// Package authn finds out who calls a node, and follows that caller's rights while the call is open. gRPC, JSON and the native
// protocol all use it, so they enforce one policy.
//
//	a := authn.New(auditLog)
//	a.Follow(node.Policy())
//
//	caller, err := a.Identify(ctx)       // when a call begins; identify.go
//	stop := caller.OnLoss(cancel)        // if the call may wait; loss.go
//	defer stop()
//	...
//	err = caller.Check(ctx)              // before each message is executed or sent; caller.go
//	ok := caller.Rights().AllowsKey(auth.Read, key)
//
// LogIn turns a password into a token (login.go). passwords.go runs bcrypt and remembers what it has verified, and lanes.go limits
// the logins that fail. token_uses.go keeps a token valid while it is in use. connection.go bounds callers that have shown no
// identity yet. revoked.go keeps a node that has missed a revocation from serving the certificate.
//
// # Who calls
//
//	the caller shows                 authentication is off          it is on
//	a node's or admin's certificate  unrestricted                   unrestricted
//	a client's certificate           unrestricted                   the user with its common name
//	a foreign certificate            unrestricted                   likewise, if Port.CommonNameIsUser
//	nothing, on the insecure port    unrestricted                   refused, unless it claims to be a node
//	nothing, on an etcd port         refused unless AllowAnonymous  refused
//	a token                          the token is ignored           the token's user, whatever else it shows
//
// Rights are those to keys. The table of package rpc says which methods a role or a user may call.
// On the peer port of `kiloraft etcd`, members.go says whether a certificate is a member's or a foreign one.
//
// # Invariants
//
//   - A role counts only on the cluster port, and a claim to be a node only if that port is insecure.
//   - A token that is not valid never falls back on a certificate.
//   - A use delays only a token's expiry, and only on this node. It never revives a token that has expired here.
//   - While the node's copy of the policy is stale, no user is identified and no user's Check returns nil. That
//     includes a copy that lacks a change which the node had heard of when the check began (package policyseq).
//   - Once the node has installed a policy under which a caller has less than before, that caller's Check fails.
//   - Only Identify returns "user name is empty" and "invalid auth token". etcd's clients repeat a write after these.
//   - No password is compared with anything before its login has drawn from a bucket.
package authn
