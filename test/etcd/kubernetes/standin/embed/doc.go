// Package embed has the part of etcd's package embed that the tests of k8s.io/apiserver use. StartEtcd starts no etcd:
//
//   - If ETCD_ENDPOINTS (host:port,…) is set, it deletes all keys and leases of that cluster. Run one test at a time.
//   - Otherwise it starts a server with the shell command ETCD_COMMAND, as package standin describes.
//
// Servers speak plaintext. This package terminates TLS where a test wants that.
package embed
