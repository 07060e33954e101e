// Package words formats numbers, sizes, durations and lists for people to read. Package input reads what they type,
// and package shard formats keys.
package words
