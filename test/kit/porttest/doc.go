// Package porttest reserves loopback ports for tests.
//
// A test that finds a free port and closes it has a race. The system may give the port to any other
// socket, also in another process. Then a node cannot start or restart, or an address that should be
// dead answers.
//
// So an accepted connection holds the port after its listener is closed. The system does not hand
// out such a port. A server that asks for it by number still gets it, because Go's listeners set
// SO_REUSEADDR.
package porttest
