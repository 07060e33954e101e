// Package limits has the limits that operators give to tenants: keys, bytes and requests per second for a prefix, and requests per
// second for a user. It checks, orders and encodes them, and enforces nothing.
//
//	set, err := limits.NewSet(limits.Limit{Target: limits.Target{Prefix: "events/"}, Bytes: 1 << 30})
//	set, err = set.With(limits.Limit{Target: limits.Target{User: "batch"}, Rate: 500})
//	for _, l := range set.Prefixes() { ... l.Span() ... }
//
// The meta shard has the cluster's Set in one record (meta/catalog), and every node has a copy (node). Backups have the
// same encoding.
//
// # Invariants
//
//   - A Set is immutable, and has at most CountMax limits, one for each target. A nil *Set is the empty one.
//   - Every limit of a Set has passed Limit.Check, also after decoding.
//   - Equal sets have equal encodings.
package limits
