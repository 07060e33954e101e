// Package sizing decides how much of their budgets Pebble's memtables and its block cache take. Its types are pure: the
// caller passes a sample about once a second, and executes the decision.
//
//	plan := memtables.Plan(sample)
//	keep := cache.Keep(sample)
//
// A memtable has at least 4 MiB. It holds the writes of five seconds in a small store, and of up to a minute in a large
// one. When the WAL grows by 4 MiB a second or more, a memtable takes its whole budget.
//
// Invariant: growth never waits for a decision. Between two samples Pebble doubles its memtables and fills its cache up
// to the budgets, so a sudden load meets no limit of this package.
package sizing
