package node

import (
	"time"

	"github.com/kiloraft/kiloraft/internal/quarantine"
	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/raftgroup/transport"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/replica"
)

// A row of the tables below is all that a metric needs. It appears in the node's report, and with the prefix kiloraft_
// in /metrics.

// Counter is a metric that only grows, with its current value.
type Counter Gauge

func counter[V uint64 | int64 | float64](name string, value V, help string) Counter {
	return Counter{Name: name, Help: help, Value: float64(value)}
}

// Counters returns the counters of the engine, the host, the transport and the replicas.
func (n *Node) Counters() []Counter {
	replicas := n.store.Stats()
	return n.counters(n.disks.figures(), n.host.Stats(), n.cfg.Transport.Stats(), &replicas)
}

func (n *Node) counters(engine *diskFigures, host raftgroup.HostStats, peers transport.Stats,
	replicas *replica.Stats) []Counter {
	requests, allocated := n.revisions.Allocations()
	oracleRevisions, oracleConfirmations := n.oracle.Allocated()
	watches, leases := n.store.WatchStats(), n.lessor.Stats()
	merges, mergesFailed := n.driver.Merges()
	return withDeprecatedCounters([]Counter{
		counter("wal_syncs_total", engine.WALSyncs, "Syncs of the write-ahead log."),
		counter("wal_sync_seconds_total", engine.WALSyncTime.Seconds(), "Total time of syncs of the write-ahead log."),
		counter("commits_total", engine.Commits, "Batches committed to the engine."),
		counter("memtable_inserts_total", engine.Records, "Records committed to the engine."),
		counter("wal_written_bytes_total", engine.WALBytes, "Bytes written to the write-ahead log."),
		counter("flush_written_bytes_total", engine.FlushedBytes, "Bytes of tables and blob files written by flushes."),
		counter("compaction_written_bytes_total", engine.CompactedBytes, "Bytes of tables written by compactions."),
		counter("ingests_total", engine.Ingests, "Snapshots ingested as sstables. Small ones are written as batches."),
		counter("rounds_total", host.Rounds, "Rounds of raft groups."),
		counter("groups_in_rounds_total", host.GroupsInRounds, "Groups processed, over all rounds."),
		counter("readies_total", host.Readies, "Calls of raft's Ready."),
		counter("ticks_total", host.Ticks, "Times that a group was processed with a tick of its clock."),
		counter("entries_total", host.Entries, "Log entries proposed on this node."),
		counter("operations_total", host.Operations, "Operations proposed on this node."),
		counter("keys_put_total", replicas.KeysPut, "Puts of a key that replicas of this node have applied."),
		counter("keys_deleted_total", replicas.KeysDeleted, "Deletes of a key that replicas of this node have applied."),
		counter("read_indexes_total", host.ReadIndexes, "ReadIndex requests started on this node."),
		counter("reads_total", host.Reads, "Reads confirmed on this node, by a lease or by a ReadIndex."),
		counter("elections_total", host.Elections,
			"Elections that replicas of this node called because they heard no leader."),
		counter("resignations_total", host.Resignations,
			"Times that this node gave up its leaders because answers came late to it, and not to the other nodes."),
		counter("sleeps_total", host.Sleeps,
			"Times that a replica of this node has fallen asleep, because it had nothing to do."),

		counter("revision_requests_total", requests, "Requests for revisions sent by this node."),
		counter("revisions_allocated_total", allocated, "Revisions allocated to this node."),
		counter("oracle_revisions_total", oracleRevisions,
			"Revisions allocated by this node as the leader of the meta shard."),
		counter("oracle_confirmations_total", oracleConfirmations,
			"Rounds that confirmed this node's leadership before an allocation."),
		counter("revision_reallocations_total", replicas.Reallocations,
			"Writes that needed another revision because theirs was stale."),

		counter("transactions_total", replicas.Transactions,
			"Transactions over several shards that this node has committed as the leader of the deciding shard."),
		counter("transaction_conflicts_total", replicas.TransactionConflicts,
			"Attempts of transactions that ended because of a conflict. Most transactions begin another one."),
		counter("parts_recovered_total", replicas.PartsRecovered,
			"Parts of transactions whose outcome this node had to ask for, because nobody brought it."),
		counter("keys_swept_total", replicas.KeysSwept,
			"Keys that large deletes have removed, in shards that this node has led."),
		counter("blocked_reads_total", replicas.BlockedReads,
			"Times that a read waited for the end of a transaction's part."),
		counter("blocked_writes_total", replicas.BlockedWrites,
			"Times that a write waited for the end of a transaction's part."),

		counter("follower_reads_total", replicas.FollowerReads,
			"Gets and pages of scans that this node has served from replicas that do not lead."),
		counter("closures_total", replicas.Closures,
			"Times that a leader on this node was asked to close a revision, so that a replica can serve reads at it."),
		counter("count_keys_walked_total", replicas.KeysWalked,
			"Keys that counts have read because the index could not count them."),
		counter("count_keys_indexed_total", replicas.KeysIndexed, "Keys read to build the index of counts."),

		counter("quota_refusals_total", replicas.QuotaRefusals,
			"Writes that leaders on this node have refused, because a prefix has reached its quota."),
		counter("quota_keys_counted_total", replicas.QuotaKeys, "Keys read to count the use of quotas."),

		counter("watch_events_total", watches.Events, "Events sent to watches."),
		counter("watch_disk_reads_total", watches.DiskReads,
			"Pages of events read from the disk, for watches that were behind the rings."),
		counter("watch_previous_reads_total", watches.PreviousReads,
			"Previous values that were not cached, and were read from the store for live watches."),

		counter("leases_granted_total", leases.Granted,
			"Leases on keys granted by this node as the leader of the meta shard."),
		counter("leases_revoked_total", leases.Revoked, "Leases on keys that this node has ended on request."),
		counter("leases_expired_total", leases.Expired,
			"Leases on keys that this node has ended because nobody kept them alive."),
		counter("lease_keep_alives_total", leases.KeepAlives,
			"Keep-alives answered by this node. Each lease of a command counts."),
		counter("lease_questions_total", n.leases.Questions(),
			"Questions to the meta shard's leader whether the leases of puts are alive."),

		counter("gc_thresholds_proposed_total", replicas.GCThresholdsProposed,
			"GC thresholds proposed by this node as a leader."),
		counter("history_drops_total", replicas.HistoryDrops,
			"Compactions ahead of etcd.compaction, because of etcd.history_size or a disk that is low on space."),
		counter("gc_runs_total", replicas.GCRuns, "Garbage collections of a replica."),
		counter("versions_dropped_total", replicas.VersionsCollected, "Versions removed by garbage collection."),

		counter("digests_total", replicas.Digests, "Digests computed for consistency checks."),
		counter("checks_same_total", replicas.ChecksSame,
			"Consistency checks in which a replica of this node equalled its leader."),
		counter("checks_different_total", replicas.ChecksDiffer,
			"Consistency checks in which a replica of this node differed from its leader."),
		counter("snapshots_sent_total", host.SnapshotsSent, "Snapshots sent completely."),
		counter("snapshots_failed_total", host.SnapshotsFailed,
			"Snapshots that failed before their end. Most of them are retried."),
		counter("snapshots_postponed_total", peers.SnapshotsPostponed,
			"Large snapshots that a receiver postponed because it was busy."),
		counter("snapshots_installed_total", host.SnapshotsInstalled, "Snapshots installed."),
		counter("snapshots_discarded_total", host.SnapshotsDiscarded,
			"Snapshots received partly or completely and not installed."),
		counter("snapshot_sent_bytes_total", peers.SnapshotBytesSent, "Bytes of snapshots sent."),
		counter("snapshot_received_bytes_total", peers.SnapshotBytesRead, "Bytes of snapshots received."),

		counter("peer_frames_sent_total", peers.FramesSent, "Frames of raft messages sent to other nodes."),
		counter("peer_messages_sent_total", peers.MessagesSent, "Raft messages sent to other nodes."),
		counter("peer_sent_bytes_total", peers.BytesSent+peers.SnapshotBytesSent,
			"Bytes of raft messages and snapshots sent to other nodes."),
		counter("peer_received_bytes_total", peers.BytesReceived+peers.SnapshotBytesRead,
			"Bytes of raft messages and snapshots received from other nodes."),
		counter("peer_messages_dropped_total", peers.MessagesDropped,
			"Raft messages that were refused, or lost with a connection."),
		counter("link_detours_total", n.paths.detours(),
			"Times that this node has moved its connections to another one onto a relay. It grows while a link flaps."),

		counter("merges_total", merges, "Merges of two shards that placement has completed while it ran on this node."),
		counter("merges_failed_total", mergesFailed,
			"Attempts to merge two shards that were refused, aborted or not answered while placement ran on this node."),

		counter("replicas_removed_total", host.ReplicasRemoved, "Replicas removed from this node, with their data."),
		counter("removal_notices_total", host.RemovalNotices,
			"Replicas on other nodes that this node told of their removal."),
		counter("removal_inquiries_total", host.RemovalInquiries,
			"Inquiries by replicas without a leader about whether they were removed."),
	})
}

// Gauge is a metric that goes up and down, with its current value.
type Gauge struct {
	Name, Help string
	Value      float64
}

// Gauges returns the gauges of the engine, the host, the transport and the replicas.
func (n *Node) Gauges() []Gauge {
	replicas := n.store.Stats()
	return n.gauges(n.disks.figures(), n.host.Stats(), n.cfg.Transport.Stats(), &replicas)
}

func (n *Node) gauges(engine *diskFigures, host raftgroup.HostStats, peers transport.Stats, replicas *replica.Stats) []Gauge {
	leases := n.lessor.Stats()
	versions := n.ClusterVersions()
	all := []Gauge{
		{"cluster_version_newest", "Newest cluster version that the node's binary supports.", float64(versions.Newest)},
		{"cluster_version_minimum", "Cluster version that the node's store is raised to. Binaries that do not support it refuse the store.", float64(versions.Minimum)},
		{"cluster_version_active", "Cluster version whose formats the node writes. Below the newest one, an upgrade is not finalized.", float64(versions.Active)},
		{"capacity_bytes", "Size of the disk that holds the store. 0: unknown.", float64(engine.capacity)},
		{"available_bytes", "Free bytes on the disk that holds the store.", float64(engine.available)},
		{"usable_bytes", "Size to which the store can grow before its disk counts as full.", float64(engine.usable)},
		{"set_aside_copies", "Copies of the store from before a recovery or a quarantine removed replicas.",
			float64(engine.copies)},
		{"set_aside_bytes", "Bytes of these copies. What the store still has in common with them takes no space of its own.", float64(engine.copyBytes)},
		{"disk_pressure", "Percent of the way from placement.low_space to a full disk. At 100 it is full. 0 while the disk has room for the store once more.", float64(n.disks.own.Load())},
		{"disk_stall_seconds", "How long a write or a sync has been hanging. 0: none for more than a few seconds. At 30 the process ends.", n.cfg.Engine.DiskStall().Seconds()},
		{"retention_seconds", "How long old versions are kept now: kv.retention, or less while a disk is nearly full.", n.store.Retention().Seconds()},
		{"table_bytes", "Bytes in tables and blob files: keys, values, old versions, raft logs, and deleted data that is not compacted yet.", float64(engine.TableBytes)},
		{"blob_bytes", "The part of kiloraft_table_bytes that is in blob files, which hold large values.", float64(engine.BlobBytes)},
		{"blob_garbage_bytes", "The part of kiloraft_blob_bytes that no table refers to any more, estimated.", float64(engine.BlobGarbageBytes)},
		{"memtable_bytes", "Bytes in memtables.", float64(engine.MemtableBytes)},
		{"block_cache_bytes", "Bytes in the block cache.", float64(engine.CacheBytes)},
		{"count_index_bytes", "Memory of the index of counts: at most a 32nd of --memory, and about 70 KiB for each million keys.", float64(replicas.CountIndexBytes)},
		{"l0_sublevels", "Sublevels of level 0. Many of them mean that compactions lag behind.", float64(engine.L0Sublevels)},
		{"oldest_check_age_seconds", "Longest time for which a shard of this node has had no consistency check.",
			float64(replicas.OldestCheckSeconds)},
		{"journal_bytes", "Memory of the journal, in which many busy replicas share their log records. " +
			"0: it is not in use.", float64(host.JournalBytes)},
		{"nearest_round_trip_seconds", "Round trip to the nearest other node. 0: none is known.",
			n.prober.nearest().Seconds()},
		{"proposal_bytes", "Bytes of proposals that are not applied yet.", float64(host.ProposalBytes)},
		{"snapshots_queued", "Snapshots that wait to be sent.", float64(peers.QueuedSnapshots)},
		{"snapshots_sending", "Snapshots being sent.", float64(peers.SendingSnapshots)},
		{"snapshots_receiving", "Snapshots being received or installed.", float64(host.SnapshotsIn)},
		{"links_relayed", "Other nodes that this one reaches only through a third, because the link to them is broken.", float64(n.paths.relayed())},
		{"replicas_different", "Replicas on this node whose data differs from their leader's, or is in quarantine.", float64(n.countDiffering())},
		{"replicas_asleep", "Replicas on this node that have nothing to do, and get no ticks.", float64(host.Asleep)},
		{"leases", "Leases on keys in the cluster. Only the leader of the meta shard counts them.", float64(leases.Leases)},
		{"leases_ending", "Those of them that have ended, until all their keys are deleted. They stay while any shard is unavailable.", float64(leases.Ending)},
		{"transactions_running", "Transactions over several shards that this node coordinates now.", float64(replicas.TransactionsRunning)},
		{"parts_held", "Parts of transactions without an outcome yet, in shards that this node leads. They block keys.", float64(replicas.PartsHeld)},
		{"oldest_part_seconds", "Age of the oldest of these parts. Above 10 seconds `kiloraft doctor` names it, and what to do.", replicas.OldestPart.Seconds()},
		{"sweeps", "Large deletes that are removing their keys, in shards that this node leads. The keys that are left are blocked.", float64(replicas.Sweeps)},
		{"operations_blocked", "Reads and writes that wait now for a part of a transaction, or for a sweep.", float64(replicas.Blocked)},
		{"incoming_bytes", "Bytes of received raft messages that are not processed yet.", float64(host.IncomingBytes)},
	}
	all = append(all, n.replicaGauges()...)
	all = append(all, n.catchUp.gauge())
	all = append(all, n.watchGauges()...)
	all = append(all, n.policyGauges()...)
	all = append(all, n.quotaGauges()...)
	all = append(all, n.backupGauges()...)
	all = append(all, standbyGauges(n.backup.Load(), n.cfg.UnixNow)...)
	if n.cfg.Gauges != nil {
		all = append(all, n.cfg.Gauges()...)
	}
	return all
}

// countDiffering returns the number of replicas whose last consistency check found a
// difference from their leader, or that are in quarantine.
func (n *Node) countDiffering() (count int) {
	for _, r := range n.store.Replicas() {
		if r.Differs() || n.arbiter.levelOf(r) != quarantine.Trusted {
			count++
		}
	}
	return count
}

func (n *Node) policyGauges() []Gauge {
	view, valid := n.policy.View()
	number := map[bool]float64{true: 1}
	return []Gauge{
		{"auth_enabled", "1 if authentication is on in the node's copy of the users and roles.", number[view.Policy().Enabled]},
		{"auth_revision", "Revision of the node's copy of the users and roles.", float64(view.Policy().Revision)},
		{"auth_stale", "1 if the meta shard has not confirmed the node's copy of the users and roles in time. The node then serves only admin and node certificates.", number[!valid]},
	}
}

// watchGauges names a shard by a value. A label would make one series for each of thousands of shards.
func (n *Node) watchGauges() []Gauge {
	stats := n.store.WatchStats()
	var heldBack int
	var longest time.Duration
	var slowest shard.ID
	if stats.Subscriptions > 0 {
		for _, r := range n.store.Replicas() {
			watches, since := r.WatchesHeldBack()
			if heldBack += watches; since > longest {
				longest, slowest = since, r.Group().Status().Shard
			}
		}
	}
	return []Gauge{
		{"watches", "Watches on shards that this node leads. A watch counts once for each shard.", float64(stats.Subscriptions)},
		{"watches_behind", "Watches that wait for their client to read, for events from the disk, or for a large delete.", float64(stats.Behind)},
		{"watches_held_back", "Watches that wait until a shard that this node leads has finished its writes and transactions up to a revision.", float64(heldBack)},
		{"watches_held_back_seconds", "The longest time for which a shard has been holding back watches.", longest.Seconds()},
		{"watches_held_back_shard", "ID of the shard that has been holding back watches for the longest time. 0: none.", float64(slowest)},
		{"watch_ring_bytes", "Bytes of recent events that are kept in memory for watches.", float64(stats.RingBytes)},
	}
}
