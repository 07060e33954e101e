// Package ratelimit enforces the rates of limits (package access/limits) on one node. Each prefix and each user with a rate has a
// token bucket that holds one second of it. Nodes do not share buckets, so N nodes admit N times the rate.
//
//	limiter.Set(set)                           // whenever the limits change
//
//	if c, ok := limiter.Begin(user); ok {      // after the request is authorized
//		c.Add(operation)                       // for each auth.Operation; charge.go
//		err = c.Admit()                        // nil, or a *Refusal
//		...
//		c.Returned(key, len(key)+len(value))   // for each row of a response of at least TokenBytes
//		c.Settle()
//	}
//
// A request costs one token for each operation and one for each whole TokenBytes, in every limit that these touch (table.go).
//
// The simple rule admits a request if the bucket has its cost. Then a request above the size of the bucket never passes, and a large
// one starves among small ones. And the size of a response is not known in advance. So one token admits any request, and the rest of
// its cost is a debt that later requests wait for (bucket.go).
//
// Keys are those of users, without the prefix of their keyspace. The package does no I/O and has no timer.
//
// # Wide ranges
//
// A range is wide for a prefix if it has keys both with and without it. If it drew from the tenant's bucket, one tenant's flood would
// refuse everybody's reads of all keys, and one such read would leave the tenant a debt. If it were free, a tenant would evade its
// rate by asking for one key more. So each prefix has a second bucket of the same rate, from which only wide ranges draw.
//
// # Duties of the caller
//
//  1. Authorize first. Otherwise a stranger empties a tenant's bucket.
//  2. Charge where a request enters the cluster, and never for what nodes send to each other.
//
// # Invariants
//
//   - A request that is refused takes nothing from any bucket. So a flood of an inner prefix leaves the outer one its tokens.
//   - In any time T a bucket admits at most rate * (T + 1 s) requests.
//   - Requests within a prefix never delay a range that is wide for it, and such a range never delays them. The exception is a
//     request with both, whose response counts as within.
//   - A debt is paid within debtMax. What exceeds that is forgiven.
//   - A request that is admitted allocates nothing, unless it is wide for one prefix and within another. One that touches no limit
//     takes no lock either.
package ratelimit
