package cputest

import "testing"

// Long skips a test that takes too long for `make test`, which sets -short. `make test-all` finds the test by
// its attribute, and runs it.
func Long(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Attr("long", "")
		t.Skip("a long test: `make test-all` runs it")
	}
}
