package cli

import (
	"strings"
	"testing"
)

func FuzzParseConfig(f *testing.F) {
	for _, text := range []string{"", "---", "a: &x [1, *x]", "a: 1\nA: 2", "- a", "a: 1\n---\n", "? [a]\n: b"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		entries, _ := parseConfig(strings.NewReader(text))
		seen := map[string]bool{}
		for _, e := range entries {
			if seen[e.flag] || e.line < 1 {
				t.Errorf("%q has %+v", text, entries)
			}
			seen[e.flag] = true
		}
	})
}
