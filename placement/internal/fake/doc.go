// Package fake has a test double for placement's packages: a meta shard in memory that can lose
// answers. It answers in steps of an env.Env, so every test is repeatable.
package fake
