//go:build planted

package plantedtest

import (
	"testing"

	"github.com/kiloraft/kiloraft/test/kit/planted"
)

// Case names a bug, and a test of the rule that it breaks.
type Case struct {
	Bug  planted.Bug
	Test func(*testing.T)
}

// AllFail runs each test with its bug. It fails t if one of them passes. The package's own run shows that they
// pass without the bugs.
func AllFail(t *testing.T, cases []Case) {
	defer planted.Choose("")
	for _, c := range cases {
		planted.Choose(c.Bug)
		all := func(string, string) (bool, error) { return true, nil }
		if testing.RunTests(all, []testing.InternalTest{{Name: "with_a_planted_bug", F: c.Test}}) {
			t.Errorf("%q is not found", c.Bug)
		}
	}
}
