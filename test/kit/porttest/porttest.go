package porttest

import "testing"

// Reserve returns a loopback address, as host:port, that belongs to the test until it ends.
// Connections to it are refused unless the test starts a server there. It takes two file
// descriptors, and fails the test if there is no port or descriptor left.
func Reserve(t testing.TB) string {
	t.Helper()
	address, release, err := Hold()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(release)
	return address
}
