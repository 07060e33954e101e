package client

import (
	"errors"
	"slices"
	"strings"
	"testing"
)

func TestPairsOfRepeatedKeysAreSentOneAfterTheOther(t *testing.T) {
	refused := errors.New("refused")
	for keys, want := range map[string][]string{
		"":       {""},
		"abc":    {"abc"},
		"cab":    {"cab"},
		"abbc":   {"abc", "b"},
		"abacba": {"abc", "ab", "a"},
		"a!a":    {"a!", "a"},
		"!a!":    {"!a", "!"},
		"aaa":    {"a", "a", "a"},
	} {
		var pairs []KeyValue
		for i := range len(keys) {
			pairs = append(pairs, KeyValue{Key: []byte{keys[i]}, Revision: Revision(i + 1)})
		}
		var calls []string
		revisions, errs := putInOrder(pairs, func(pairs []KeyValue) (revisions []Revision, errs []error) {
			call := ""
			for _, p := range pairs {
				call, revisions = call+string(p.Key), append(revisions, p.Revision)
			}
			if i := strings.Index(call, "!"); i >= 0 {
				errs = make([]error, len(pairs))
				errs[i] = refused
			}
			calls = append(calls, call)
			return revisions, errs
		})
		if !slices.Equal(calls, want) || (errs != nil) != strings.Contains(keys, "!") {
			t.Errorf("%.9s: calls %.9q, errors %v", keys, calls, errs)
		}
		for i, p := range pairs {
			if revisions[i] != p.Revision || (errs != nil && (errs[i] != nil) != (keys[i] == '!')) {
				t.Fatalf("%.9s: pair %d has the result of another: %v, %v", keys, i, revisions[i], errs)
			}
		}
	}
}
