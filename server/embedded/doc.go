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
// A program cannot also link etcd's server, which has the same protobuf names. It can link Kubernetes' libraries.
//
// For a node of a larger cluster, or one with certificates, run `kiloraft start`.
package embedded
