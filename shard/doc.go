// Package shard defines the terms that the other floors share, and their encodings.
//
// It has:
//
//   - identities, spans, descriptors and epochs (ids.go, span.go, descriptor.go)
//   - changes of a descriptor: splits and membership changes (split.go, membership.go)
//   - commands, which a client encodes once, except for the retry fields, and which enter the
//     log of a group in that encoding (command.go), with the table of their kinds (kind.go)
//     and their limits (limits.go, command_check.go)
//   - batches of compares and operations (command_batch.go), and their shares and two-phase
//     commit over several shards (batch_share.go, transaction.go)
//   - counters, and the operation that adds to them (add.go)
//   - stamped keys, and the operation that appends them (append.go)
//   - leases on keys (lease.go), and what a key records beside its value (key_meta.go)
//   - the flags, positions and events of watches (watch.go)
//   - the commands and rows of a restore (restore.go)
//   - the frames of a client stream (frame.go)
//   - the closed set of errors, each with what the caller does next (errors.go)
//
// A client encodes a command and sends it with the target that it is meant for:
//
//	command := shard.AppendCommand(nil, &shard.Command{Kind: shard.KindPut, Op: op, Key: key, Value: value})
//	frame := shard.AppendRequest(shard.BeginRequests(nil), &shard.Request{ID: 1, Target: target, Command: command})
//
// The package has no goroutines and no state, and imports no other package of Kiloraft but
// role, policyseq and libraries of internal. Every decoder refuses malformed input with
// an error that wraps ErrMalformed. None panics, and none allocates more than a multiple of its input.
//
// # Packages
//
//	clusterid     makes cluster IDs, and derives etcd's member IDs from them
//	listing       lists one level of keys, like the entries of a folder
//	ordered       a map and a set of spans that keep their keys in order
//	policyseq     the sequence number of the users and roles, which makes revocations independent of clocks
//	quarantine    the spans that a consistency check has put in doubt
//	role          whether a cluster serves or is a standby
//	shardevent    the splits, merges and moves of shards, as the console shows them
//	sharedlease   names the leases that puts with a time to live share
package shard
