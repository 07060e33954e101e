// Command compare-etcd is etcd, and a load for it. The command compare runs it:
//
//	compare-etcd node DIR NUMBER CLIENTS LISTEN PEERS CERTS [FLAGS]   runs a node of a cluster
//	compare-etcd load                                                 carries out a task of package load
//
// It is a module of its own, so that Kiloraft does not depend on etcd's server. `make compare` checks
// and builds it; `make lint` checks it if its Go files differ from lint.sum.
package main
