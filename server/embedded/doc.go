// Package embedded runs a store inside a Go program or a test.
//
//	store := embedded.ForTest(t)
//	revision, err := store.Client().Put(ctx, []byte("key"), []byte("value"))
//
// The store is a cluster of one node, the same as `kiloraft start --insecure` runs. It serves Kiloraft's and etcd's
// clients and the command line in plaintext, on a loopback address. So every user of the machine can reach it. Any number
// of stores may run in one process. A closed store's memory can be collected a second later.
//
// A store handles no signals, and changes neither Go's collector nor gRPC's codec for protobuf. It adds gzip to gRPC's
// compressors, as etcd's server does. A disk that fails ends the store, and not the process; see Node.Err.
// It adds no route to http.DefaultServeMux. Its libraries do in every program that links them: gRPC adds
// /debug/requests and /debug/events, and Prometheus' client /debug/vars.
//
// A program cannot also link etcd's server: that of 3.7 needs another release of raft, and has the same protobuf names.
//
// For a node of a larger cluster, or one with certificates, run `kiloraft start`.
//
// # Beside Kubernetes' libraries
//
// The store needs raft 3.6, which takes a quarter of 3.7's CPU for a commit. k8s.io/apiserver 0.37 selects 3.7,
// although only its test helpers link it, and then this package does not compile. Add this line to the program's
// go.mod:
//
//	replace go.etcd.io/raft/v3 => go.etcd.io/raft/v3 v3.6.0
//
// Package client does not link raft, and needs no such line.
package embedded
