// Package api defines what Kiloraft's processes send to each other.
//
// It has:
//
//   - the protobuf services (kiloraft.proto, generated into package kiloraftpb)
//   - raw streams of gRPC, which carry packed operations and snapshots without protobuf
//     (raw.go, services.go)
//   - the raw stream on which a node relays a client's connection to another node (relay.go)
//   - frames on connections without gRPC, which carry raft messages (frame.go)
//   - errors as gRPC statuses, and back, in one place (status.go)
//   - cluster versions in calls and messages (cluster_version.go)
//   - conversions between the types of package shard and protobuf messages (convert.go)
//
// A client gets back the error that the server returned:
//
//	return nil, api.Status(err)           // in a handler of the server
//	err = api.Error(err)                  // in the client, after a call
//	errors.As(err, &notLeader)            // works as on the server
//
// The package contains neither servers nor clients: it never dials, listens or retries.
//
// # Packages
//
//	kiloraftpb      the generated messages and services of kiloraft.proto
//	standbypb       the service that `kiloraft standby` calls, and the standby's record
//	concurrencypb   etcd's Lock and Election services
//	describe        puts the state of a cluster into words, for the CLI, the doctor and the console
//	redact          takes keys out of the messages that describe a cluster
package api

//go:generate go run -C ../tools ./protogen api/kiloraft.proto
