// Package sizing decides how much of their budgets Pebble's memtables and its block cache take. Its types are pure: the
// caller passes a sample about once a second, and executes the decision.
//
//	plan := memtables.Plan(sample)
//	keep := cache.Keep(sample)
//
// Invariant: growth never waits for a decision. Between two samples Pebble doubles its memtables and fills its cache up
// to the budgets, so a sudden load meets no limit of this package.
package sizing
