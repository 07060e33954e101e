package waittest

import (
	"errors"
	"testing"
	"time"
)

// Patience bounds each wait. It is for a machine that is overloaded: only a failure uses it up.
const Patience = 2 * time.Minute

// Eventually calls check until it returns nil. After Patience it fails the test with the last error.
func Eventually(t testing.TB, what string, check func() error) {
	t.Helper()
	for deadline := time.Now().Add(Patience); ; time.Sleep(20 * time.Millisecond) {
		err := check()
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("waiting until %s: %v", what, err)
		}
	}
}

// Until is Eventually for a condition that has no error to tell.
func Until(t testing.TB, what string, holds func() bool) {
	t.Helper()
	Eventually(t, what, func() error {
		if !holds() {
			return errors.New("it never happened")
		}
		return nil
	})
}
