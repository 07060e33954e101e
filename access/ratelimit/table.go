package ratelimit

import (
	"sort"
	"sync"
)

// none is the index of no meter.
const none = -1

// table finds the meters that a request touches. It is immutable.
//
// Two prefixes are either nested or disjoint, so they form a forest, and their order is its preorder. The last prefix that is not
// above a key is the innermost one that has the key, or lies within that one.
type table struct {
	meters   []*meter // those of prefixes, in order, and then those of users
	prefixes []string // of the first meters
	ends     []string // for each prefix the first key after it, or "" if there is none
	parents  []int    // for each prefix the innermost one that contains it, or none
	users    map[string]int
	tallies  sync.Pool // of *tally, all zero
}

// newTable takes the meters of prefixes in order, and then those of users.
func newTable(meters []*meter) *table {
	t := &table{meters: meters, users: map[string]int{}}
	t.tallies.New = func() any {
		return &tally{costs: make([][laneCount]cost, len(meters)), touched: make([]bucketID, 0, len(meters)*int(laneCount))}
	}
	for i, m := range meters {
		if m.target.User != "" {
			t.users[m.target.User] = i
			continue
		}
		t.parents = append(t.parents, t.climb(i-1, []byte(m.target.Prefix)))
		t.prefixes, t.ends = append(t.prefixes, m.target.Prefix), append(t.ends, string(m.target.Span().End[1:]))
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

// endsWithin reports whether a range that begins in prefix i has no key after it. A nil end is unbounded.
func (t *table) endsWithin(i int, end []byte) bool {
	return t.ends[i] == "" || end != nil && string(end) <= t.ends[i]
}
