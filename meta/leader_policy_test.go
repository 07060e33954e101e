package meta

import (
	"strings"
	"testing"
)

func FuzzParseLeaderPolicy(f *testing.F) {
	for _, text := range []string{"auto", " ANY", "region=eu,zone=a  region=us", "zone=a, zone=b", ""} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		policy, err := ParseLeaderPolicy(text)
		if err != nil {
			return
		}
		if again, err := ParseLeaderPolicy(string(policy)); again != policy || err != nil ||
			len(policy.Localities()) > len(strings.Fields(text)) {
			t.Fatalf("%q is %q, and that is %q, %v", text, policy, again, err)
		}
	})
}
