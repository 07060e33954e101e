// Command common stands in for the binary etcd in etcd's own end-to-end tests, tests/common. It reads etcd's flags, starts a
// server as package standin describes, and forwards the test's connections to it. It terminates TLS where the test wants that.
package main
