// Command common stands in for the binary etcd in etcd's own end-to-end tests, tests/common. It reads etcd's flags, starts a
// server with the shell command ETCD_COMMAND, and forwards the test's connections to it. It terminates TLS where the test wants that.
//
// The command stays in the foreground, and is killed at the end. Its environment has:
//
//	ADDR   where it serves clients, in plaintext
//	JOIN   ADDR of the first member; empty for that member
//	DIR    its data folder, which exists only at a restart
package main
