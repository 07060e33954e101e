// Package maintenance does a node's background work on its replicas. A [Manager] runs it on one queue, with one timer for
// all replicas, so thousands of idle ones cost little. It sees a replica through [Replica], and keeps a [Tracker] for each.
// The replica tells its tracker of requests, and of the splits, snapshots, checks and GC thresholds that it has applied.
//
// # Garbage collection
//
// Leaders remember which revision their shard had at which time, and propose as the GC threshold
// the one that is as old as the retention (gc_threshold.go). Reads below the threshold get
// ErrCompacted. Each replica then removes by itself what newer versions at or below the threshold
// shadow (gc.go), and gives the space back to the disk (reclaim.go, reclaim_emptied.go). Before a threshold rises, the
// node advances the cluster's compacted revision above it (compaction.go). Stale entries of the index of leased keys are
// removed, too (lease_sweep.go).
//
// Each replica stores from which revision on it may have garbage (gc_record.go). So neither a start nor a split makes
// it read its keys, and a few overwritten keys are collected without reading the others. A shard whose keys were only
// created is not read at all, unless a split has left it with less than 1 MiB. A replica without that record is read whole
// once: after a snapshot, a merge, a restore or a recovery, and in a store of an early release. Shards that
// are being written go first.
//
// The setting etcd.compaction can leave the compacted revision to clients or to a schedule, within a bound on the
// history's size (auto_compaction.go). A version goes when it is both compacted and older than the retention.
//
// Watches that are behind, and the position of the continuous backup, hold a threshold back for a bounded time. They do not
// hold the compacted revision back, which native watches and scans ignore.
//
// The GC threshold is published before anything below it is removed. All garbage of a key is removed together, or the
// oldest first: a key's tombstone never before the versions that it hides.
//
// # Yielding
//
// Garbage collection, the sweep of leased keys and the large deletes of package replica share one [Pacer]. It shortens
// their steps and lengthens their rests by the delay of the node's writes, as far as they still keep up (pacer.go).
//
// # Sizes
//
// A replica's size comes from its index of counts (package keycount). While that is being built, after a
// snapshot, a split or a merge, it is derived from the size before or from the engine's tables (size_estimate.go).
//
// # Where a shard is split
//
// A leader only suggests a key, which package splitkey finds. Placement decides, and calls replica.Replica.Split.
//
//   - By load: requests are counted, and turned into rates once a second (load.go). For each of
//     the busiest shards, 128 requests are sampled uniformly every two seconds. If a shard had much load for
//     ten seconds, the sample shows the key that divides it best. The suggestion counts only while
//     processors are the bottleneck, and placement follows it only if that helps. A large read counts as several
//     requests (load_extra.go).
//   - By size: a shard that is too large by its estimate is read once, in parts and at a bounded
//     rate. That finds the key in the middle of its bytes, and corrects the estimate (size.go).
//     For a shard with many keys the index of counts names that key (size_by_index.go). This suggestion goes first.
//   - For a disk: a shard whose snapshot may exceed placement's limit for a member's disk is measured with all of its
//     versions (snapshot_size.go). That key is reported apart from the suggestion.
//
// A leader also samples one in eight writes, once one of them was a transaction. It reports whether transactions cross
// the key of a split by size, or the shard's boundaries (crossings.go). Placement may then postpone the split, or merge.
//
// A suggested key is for one span, and is forgotten with the next split.
//
// # Quotas
//
// Leaders count the keys and bytes of prefixes that have a quota, when a poll asks for that (quota_count.go).
//
// # Consistency checks
//
// Two commands in a shard's log make all its replicas compute a digest of the same content, and
// compare it with the leader's. A replica that differs goes into quarantine (consistency_check.go).
// Periodic checks take a tenth of the time, and the oldest goes first (check_schedule.go). Each replica stores when its
// shard was last checked (check_record.go). So a new leader continues the round, and so does a restarted node.
// A node that holds more than the others spends more than a tenth, because it also takes part in their checks.
//
// # Formats
//
// Each replica stores two local records, which snapshots do not include:
//
//   - The GC record holds the lowest revision that may still have garbage (gc_record.go). Code that writes versions
//     without going through the running replica must delete this record in the same batch. If the record is missing or
//     malformed, the replica is scanned once.
//   - The check record holds the Unix time of the shard's last consistency check (check_record.go). It is used only to
//     schedule checks.
package maintenance
