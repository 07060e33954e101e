package main

import (
	"errors"
	"strings"
	"testing"
)

func TestLedgerFindsEveryDifference(t *testing.T) {
	a1, a2, b3, deleteB := write{"a", version{"1", 1}}, write{"a", version{"2", 2}}, write{"b", version{"3", 3}}, write{"b", version{"", 4}}
	written := []write{a1, a2, b3, deleteB}
	for _, c := range []struct {
		name           string
		events, stored []write
		want           string
	}{
		{"all is there", written, []write{a2}, ""},
		{"an event is missing", []write{a1, b3, deleteB}, []write{a2}, "has missed"},
		{"an event is repeated", []write{a1, a2, a2}, []write{a2}, "repeated or out of order"},
		{"events are out of order", []write{a2, a1}, []write{a2}, "repeated or out of order"},
		{"a write took effect twice", []write{a1, a2, b3, deleteB, {"a", version{"2", 5}}}, []write{a2}, "never acknowledged"},
		{"a put is lost", written, []write{a1}, "was acknowledged as"},
		{"a delete is lost", written, []write{a2, b3}, "has 2 keys"},
	} {
		var l ledger
		var errs []error
		for _, w := range written {
			l.acknowledge(w.key, w.version)
		}
		for _, w := range c.events {
			errs = append(errs, l.observe(w.key, w.version))
		}
		stored := map[string]version{}
		for _, w := range c.stored {
			stored[w.key] = w.version
		}
		err := errors.Join(append(errs, l.compareEvents(), l.compareKeys(stored))...)
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: got %v, want %q", c.name, err, c.want)
		}
	}
}
