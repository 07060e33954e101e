package ratelimit

import (
	"sort"
	"sync"
)

// none is the index of no bucket.
const none = -1

// table finds the buckets that a request touches. It is immutable.
//
// Two prefixes are either nested or disjoint, so they form a forest, and their order is its preorder. The last prefix that is not
// above a key is the innermost one that has the key, or lies within that one.
type table struct {
	buckets  []*bucket // those of prefixes, in order, and then those of users
	prefixes []string  // of the first buckets
	parents  []int     // for each prefix the innermost one that contains it, or none
	users    map[string]int
	tallies  sync.Pool // of *tally, all zero
}

// newTable takes the buckets of prefixes in order, and then those of users.
func newTable(buckets []*bucket) *table {
	t := &table{buckets: buckets, users: map[string]int{}}
	t.tallies.New = func() any { return &tally{costs: make([]cost, len(buckets)), touched: make([]int, 0, len(buckets))} }
	for i, b := range buckets {
		if b.target.User != "" {
			t.users[b.target.User] = i
			continue
		}
		t.parents = append(t.parents, t.climb(i-1, []byte(b.target.Prefix)))
		t.prefixes = append(t.prefixes, b.target.Prefix)
	}
	return t
}

// search returns the index of the first prefix above a key.
func (t *table) search(key []byte) int {
	return sort.Search(len(t.prefixes), func(i int) bool { return t.prefixes[i] > string(key) })
}

// climb returns the first of prefix i and its ancestors that has a key, or none.
func (t *table) climb(i int, key []byte) int {
	for ; i != none; i = t.parents[i] {
		if p := t.prefixes[i]; len(key) >= len(p) && string(key[:len(p)]) == p {
			break
		}
	}
	return i
}
