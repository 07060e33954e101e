// Package access decides who may do what, and how much. Its code is in these packages:
//
//	auth        users, roles and permissions
//	revocation  the list of revoked certificates
//	limits      the limits that an operator sets for prefixes and users
//	quota       decides which prefixes have reached their limits on keys and bytes
//	ratelimit   enforces the limits on rates
//	refusals    counts the refusals that keep recurring
//	overload    fair queues and concurrency limits for an overloaded node
package access
