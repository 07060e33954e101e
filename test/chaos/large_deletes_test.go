package main

import (
	"testing"

	"github.com/kiloraft/kiloraft/client"
)

func TestCheckFindsHalfDeletes(t *testing.T) {
	// history puts two keys of a range at revision 2, and deletes them at the given revisions.
	history := func(bulk int, deletes ...client.Revision) *rangeHistories {
		var h rangeHistories
		put := client.Event{KeyValue: client.KeyValue{Key: bulkKey(bulk, 0), Value: []byte("7"), Revision: 2}}
		h.add(&put)
		h.add(&put)
		for _, r := range deletes {
			h.add(&client.Event{KeyValue: client.KeyValue{Key: put.Key, Revision: r}, Deleted: true, Previous: &put})
		}
		return &h
	}
	whole := history(deletedRange, 5, 5)
	for _, c := range []struct {
		name    string
		history *rangeHistories
		seen    largeDeletes
		right   bool
	}{
		{"whole", whole, largeDeletes{answered: []deletion{{5, 2}}, counts: []rangeCount{{deletedRange, 4, 2}, {deletedRange, 5, 0}}, survivors: [2][]survivor{{{gone: 2, found: 6}}}}, true},
		{"two revisions", history(deletedRange, 5, 6), largeDeletes{slowRevokes: []string{"7"}}, false},
		{"a lease at two revisions", history(leasedRange, 5, 6), largeDeletes{slowRevokes: []string{"6"}}, false},
		{"a lease that has waited for a shard", history(leasedRange, 5, 6), largeDeletes{slowRevokes: []string{"7"}}, true},
		{"a wrong count", whole, largeDeletes{answered: []deletion{{5, 1}}}, false},
		{"a wrong revision", whole, largeDeletes{answered: []deletion{{6, 2}}}, false},
		{"half in a scan", whole, largeDeletes{counts: []rangeCount{{deletedRange, 5, 1}}}, false},
		{"half in two gets", whole, largeDeletes{survivors: [2][]survivor{{{gone: 2, found: 2}}}}, false},
		{"a key that vanishes", history(deletedRange), largeDeletes{survivors: [2][]survivor{{{gone: 2, found: 2}}}}, false},
	} {
		if err := c.seen.check(c.history); (err == nil) != c.right {
			t.Errorf("%s: %v", c.name, err)
		}
	}
}
