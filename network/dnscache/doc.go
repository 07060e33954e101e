// Package dnscache remembers the last answers of DNS, so that a running process survives a DNS outage.
//
//	ips, stale, err := dnscache.System(log).LookupHost(ctx, "node3.example.org")
//
// Nodes and clients open connections on demand, for example after a leader change, and each connection needs a lookup.
// The cache never saves that lookup, because a name that moves must be followed at once. It supplies the last answer
// only if the lookup fails or takes unusually long. Such an answer is stale.
//
// A lookup outlives its callers. If the first name server is down, the second one responds after every caller has
// given up, and the next caller can still use that answer.
//
// Answers do not expire, because an outage can last for any time. A stale address may belong to another server by now,
// so it is safe to dial only if the handshake compares cluster IDs. A caller that cannot do that, such as a new client,
// calls Confirm first. It then uses a stale address only after it has waited for DNS in vain, and never that of a name
// that was deleted.
package dnscache
