package node

import (
	"time"

	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/raftgroup/transport"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/replica"
)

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
		{"set_aside_copies", "Copies of the store from before a recovery removed replicas.", float64(engine.copies)},
		{"set_aside_bytes", "Bytes of these copies. What the store still has in common with them takes no space of its own.", float64(engine.copyBytes)},
		{"disk_pressure", "Percent of the way from placement.low_space to a full disk. At 100 it is full. 0 while the disk has room for the store once more.", float64(n.disks.own.Load())},
		{"disk_stall_seconds", "How long a write or a sync has been hanging. 0: none for more than a few seconds. At 30 the process ends.", n.cfg.Engine.DiskStall().Seconds()},
		{"retention_seconds", "How long old versions are kept now: kv.retention, or less while a disk is nearly full.", n.store.Retention().Seconds()},
		{"table_bytes", "Bytes in tables and blob files: keys, values, old versions, raft logs, and deleted data that is not compacted yet.", float64(engine.TableBytes)},
		{"blob_bytes", "The part of kiloraft_table_bytes that is in blob files, which hold large values.", float64(engine.BlobBytes)},
		{"blob_garbage_bytes", "The part of kiloraft_blob_bytes that no table refers to any more, estimated.", float64(engine.BlobGarbageBytes)},
		{"memtable_bytes", "Bytes in memtables.", float64(engine.MemtableBytes)},
		{"block_cache_bytes", "Bytes in the block cache.", float64(engine.CacheBytes)},
		{"count_index_bytes", "Memory of the index of counts, at most a 32nd of --memory.", float64(replicas.CountIndexBytes)},
		{"l0_sublevels", "Sublevels of level 0. Many of them mean that compactions lag behind.", float64(engine.L0Sublevels)},
		{"proposal_bytes", "Bytes of proposals that are not applied yet.", float64(host.ProposalBytes)},
		{"snapshots_queued", "Snapshots that wait to be sent.", float64(peers.QueuedSnapshots)},
		{"snapshots_sending", "Snapshots being sent.", float64(peers.SendingSnapshots)},
		{"snapshots_receiving", "Snapshots being received or installed.", float64(host.SnapshotsIn)},
		{"links_relayed", "Other nodes that this one reaches only through a third, because the link to them is broken.", float64(n.paths.relayed())},
		{"replicas_different", "Replicas on this node whose data differs from their leader's.", float64(n.countDiffering())},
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
	if n.cfg.Gauges != nil {
		all = append(all, n.cfg.Gauges()...)
	}
	return all
}

// countDiffering returns the number of replicas whose last consistency check found a
// difference from their leader.
func (n *Node) countDiffering() (count int) {
	for _, r := range n.store.Replicas() {
		if r.Differs() {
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
