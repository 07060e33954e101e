// Package metatest has a test double for the users of package catalog: a meta shard in memory that can lose
// answers. It answers in steps of an env.Env, so every test is repeatable.
package metatest
