// Package standby is the process that feeds a standby from its source, which is an etcd or a Kiloraft, and promotes it.
// It keeps no state: each step is in the standby's record, which package node/standbykeeper explains.
//
// # Following
//
// A session lasts until the first error. It checks that the source still has the standby's history (history.go), and
// then turns one watch of all keys into pieces. If there are no events to follow, it sends the difference of two scans.
// The first copy is such a difference. It reads at advancing revisions, so it outlasts the source's history
// (difference.go), and the next session resumes it (difference_resume.go). Leases, users, limits and
// compactions are polled. Locality pins are read before the rows that they may cover are written (pins.go).
//
// The copy reads each page of keys at a recent revision, while a watch updates the keys that it has passed.
//
// # A source that goes back in time
//
// A cluster has to stop in order to go back. So the standby notes the processes of the source's members, and compares
// all keys at its position if most of them have restarted (history_compare.go). If the source has compacted that
// position too, nothing can prove its history. The standby then catches up unless it finds a sign of a loss:
//
//   - A key of the source cannot have come from the standby's by later writes.
//   - etcd's raft log has grown less than its revision, as after a restore.
//   - The source lacks a key, and has no write left that shows it ever had that key. Locks, sessions and keys whose
//     time to live has passed do not count.
//   - The standby has refused this source before.
//
// A time to live counts as passed if replication was down for that long, less one minute.
//
// etcd's grpc-proxy keeps connections open across a restart, so behind it the standby reads /metrics before each write.
// If the proxy cannot forward that path, only etcd's term, revision, raft log and last written key can show a rollback.
// A proxy with an empty --advertise-client-url is not recognized.
//
// # A planned promotion
//
//	standby    source
//	following              obstacles are looked for (promote_check.go)
//	draining               the attempt is recorded; Run waits, and Promote follows
//	           fenced      its last revision is fixed
//	drained                the standby has that revision, all leases and the users
//	           silent      an etcd is stopped; a Kiloraft becomes a standby
//	serving                the point of no return
//
// # Invariants
//
//   - A session's requests carry the record's sequence number. So a second process ends the session, and harms nothing.
//   - Nothing that a source has sent reaches a whole standby before that source is known to have its history.
//   - A difference has every key below its cursor as the source has it at the difference's revision.
//   - A row that the source has pinned to a locality is sent only when its shard has all replicas there, and so has
//     the shard that stages it.
//   - Each lease that a key of a whole standby names has a record there.
//   - A fence is lifted only after the standby has recorded that its attempt is over, or that it is not drained.
//   - Users that anybody could have changed under a fence are copied only on the operator's word (frozen_users.go).
//   - Lag is the age of a question whose answer the position has reached. A process that hangs cannot keep it low.
package standby
