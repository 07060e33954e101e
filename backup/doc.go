// Package backup backs a cluster up, and has the packages that restore it. It is the process behind
// `kiloraft backup run`, and a client of the cluster.
//
//	result, err := backup.Run(ctx, backup.Config{Client: c, Admin: admin, Cluster: cluster, Location: l})
//
// # The simple case
//
// One watch brings all events. Meanwhile the keys are copied range by range, each at a fresh revision. A chain runs these side by side:
//
//	timestamps.go   each second: read settings, users and limits, ask for the newest revision, read the clock
//	policy.go       with the users, save each of their changes since the last read
//	events.go       collect the watch; at each timestamp write what is closed into a file
//	state.go        each minute: list shards and leases
//	full.go         a full backup (copy.go) each day, or when the events outgrow the last one; then the expiry
//	clock.go        the time of the timestamps, checked against the cluster's at each write of the record
//	audit.go        between full backups: check that the files which a restore needs are still there
//
// A single backup is a chain of its own that ends with its first full backup. It needs no record.
//
// # The record
//
// A continuous backup has a record in the meta shard. Its position holds back garbage collection, and its restorable timestamp
// is what `status` shows. The owner writes it by compare-and-put, at least every 5 s (record.go). A standby takes over after 15 s without
// a change, or at once if the owner has given it up (continuous.go). It also evicts an owner that saves nothing (eviction.go).
// Two writers only duplicate files, so a wrong takeover is harmless.
//
// # Time
//
// Timestamps come from the machine's clock. If the cluster's differs, they come from the one that continues the earlier
// timestamps. Two clocks that are wrong alike go unnoticed. A file expires only if the backup has also run for as long
// as it is to be kept, so a leap of a clock deletes nothing (repository/age.go).
//
// # What breaks a chain
//
// A chain is only of use if its events lead to the cluster's state. It ends, and a new one begins with a full backup, if
//
//   - the watch ends as compacted: the backup was away for longer than the retention and backup.hold;
//   - files that a restore of the position needs were deleted or cut;
//   - a shard's ConfVersion has jumped: a recovery loses writes without events;
//   - the record's counter is below that in the last file of events, or the newest revision has gone back: the cluster was started
//     from disk images.
//
// # Invariants
//
//  1. A file of events ends at a closed revision, and begins where a durable one ends.
//  2. Each file of events and each manifest follows a write of the record that began after its content was read. So a process
//     that has lost the record adds no more, and no file mixes two histories of a cluster that has gone back in time.
//  3. The record's position and restorable timestamp are backed by durable files. Settings and users are durable up to that timestamp,
//     and no listing is overdue.
//  4. A manifest is written after its events and the state, and a chain enters the record after its first files.
//  5. Memory is bounded in bytes: two files of events, eight of ranges, and the buffer of the watch. A larger revision arrives in fragments
//     and goes into overflow files. A location that fails blocks the writers (retry.go).
//  6. Each file of events follows users and roles that were read after its last revision was written.
//  7. Each file of users and roles has their changes since the writer's previous one, as far as the cluster has them.
//     Missing changes do not break the chain, because keys and later users are still restorable.
//
// # Packages
//
//	location     a folder, or a prefix of an S3 bucket
//	repository   writes, reads, verifies and expires the files in a location
//	restore      brings a backup back, into a new cluster or into one that serves
package backup
