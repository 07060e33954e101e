package doctor

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/kiloraft/kiloraft/api/describe"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/etcd/autocompact"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/placement"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// checkDiskStall finds disks that hang.
func checkDiskStall(_ *clusterState, n *pb.NodeInfo) *Finding {
	stall := time.Duration(n.GetGauges()["disk_stall_seconds"]) * time.Second
	if stall <= 0 {
		return nil
	}
	return &Finding{Severity: Critical, What: "its disk has been hanging for " + words.Duration(stall),
		Doing: "the node is transferring leadership, and will exit if the hang lasts " +
			words.Duration(storage.DiskStallMax),
		Todo: "check the disk and the kernel log; the node's log names the affected file"}
}

// checkDiskSpace finds disks that are low on space, and says what takes it.
func checkDiskSpace(s *clusterState, n *pb.NodeInfo) *Finding {
	pressure := n.GetGauges()["disk_pressure"]
	if pressure <= 0 {
		return s.crowdedDisk(n)
	}
	f := &Finding{Severity: Warning,
		What:  fmt.Sprintf("low disk space: %s free of %s; %s", words.Size(n.GetAvailableBytes()), words.Size(n.GetCapacityBytes()), s.usageText(n)),
		Doing: "replicas move to nodes that have space, and old versions are compacted sooner",
		Todo:  "delete data, add space, or add a node"}
	if pressure >= 100 {
		f.Severity = Critical
		f.Doing = "shards that need this disk for quorum reject new keys and large updates until space is freed; " +
			"reads and deletes still work"
	}
	return f
}

// crowdedDisk returns a note if a disk without pressure is above placement.low_space, which other files cause.
func (s *clusterState) crowdedDisk(n *pb.NodeInfo) *Finding {
	setting, _ := catalog.FindSetting(catalog.PlacementLowSpace)
	low, err := setting.Parse(s.setting(catalog.PlacementLowSpace))
	capacity := n.GetCapacityBytes()
	if err != nil || capacity == 0 || 100*(capacity-n.GetAvailableBytes()) < uint64(low)*capacity {
		return nil
	}
	return &Finding{Severity: Note,
		What:  fmt.Sprintf("low disk space: %s free of %s; its store uses %s", words.Size(n.GetAvailableBytes()), words.Size(capacity), words.Size(n.GetBytes())),
		Doing: "replicas move to nodes that have space",
		Todo: "keep other files from filling the disk; if it fills up, " +
			"its replicas fall behind or its shards reject writes"}
}

// usageText says what the store of a node consists of, and names its largest shards and keys.
func (s *clusterState) usageText(n *pb.NodeInfo) string {
	const listed = 3
	data, old := s.storedBytes(n)
	text := fmt.Sprintf("its store has %s of keys and values, and %s of old versions", words.Size(data), words.Size(old))
	shards := slices.Clone(s.now.GetShardInfos())
	slices.SortStableFunc(shards, func(a, b *pb.ShardInfo) int { return cmp.Compare(b.GetBytes(), a.GetBytes()) })
	var largest []string
	for _, sh := range shards {
		if len(largest) < listed && sh.GetBytes() > 0 && hasReplicaOn(sh, n.GetId()) {
			largest = append(largest, fmt.Sprintf("%d (%s)", shardID(sh), words.Size(sh.GetBytes())))
		}
	}
	if len(largest) > 0 {
		text += "; the largest shards are " + strings.Join(largest, ", ")
	}
	return text + largeKeysText(n)
}

// storedBytes estimates what keys with their newest values take in the tables of a node, and what
// old versions take. Deleted data counts as old until it is compacted.
func (s *clusterState) storedBytes(n *pb.NodeInfo) (data, old uint64) {
	for _, sh := range s.now.GetShardInfos() {
		if hasReplicaOn(sh, n.GetId()) {
			data += sh.GetBytes()
		}
	}
	tables, kept := uint64(n.GetGauges()["table_bytes"]), data+n.GetLogBytes()
	return data, tables - min(tables, kept)
}

func hasReplicaOn(sh *pb.ShardInfo, node uint64) bool {
	return slices.ContainsFunc(sh.GetDescriptor_().GetReplicas(), func(r *pb.Replica) bool { return r.GetNode() == node })
}

// largeKeysText names the keys whose versions take much space, or returns "".
func largeKeysText(n *pb.NodeInfo) string {
	const minBytes, keyWidthMax = 16 << 20, 40
	var keys []string
	for _, k := range n.GetLargeKeys() {
		if k.GetBytes() >= minBytes {
			keys = append(keys, fmt.Sprintf("%s (%s)", describe.Truncate(shard.FormatKey(k.GetKey()), keyWidthMax), words.Size(k.GetBytes())))
		}
	}
	if len(keys) == 0 {
		return ""
	}
	return "; the largest keys, including old versions, are " + strings.Join(keys, ", ")
}

// checkShortRetention finds out whether full disks shorten the retention. It is the same on all
// nodes, so one finding is enough.
func checkShortRetention(s *clusterState) *Finding {
	setting, _ := catalog.FindSetting(catalog.KVRetention)
	value, err := setting.Parse(s.setting(catalog.KVRetention))
	if err != nil {
		return nil // not known now
	}
	set := time.Duration(value)
	shortest := set
	for _, n := range s.now.GetNodeInfos() {
		if seconds, known := n.GetGauges()["retention_seconds"]; known && n.GetLive() {
			shortest = min(shortest, time.Duration(seconds*float64(time.Second)))
		}
	}
	if shortest == set {
		return nil
	}
	return &Finding{Severity: Warning,
		What:  fmt.Sprintf("a disk is nearly full, so old versions are kept for only %s instead of kv.retention (%s)", words.Duration(shortest.Round(time.Second)), words.Duration(set)),
		Doing: "retention returns to normal once the disks have free space"}
}

// checkDiskLatency judges the syncs of the write-ahead log between the two samples.
func checkDiskLatency(s *clusterState, n *pb.NodeInfo) *Finding {
	const minSyncs = 5 // fewer have no meaningful average
	before := findNode(s.before, n.GetId()).GetCounters()
	syncs := n.GetCounters()["wal_syncs_total"] - before["wal_syncs_total"]
	seconds := n.GetCounters()["wal_sync_seconds_total"] - before["wal_sync_seconds_total"]
	if syncs < minSyncs || seconds/syncs < placement.SlowSync.Seconds() {
		return nil
	}
	return &Finding{Severity: Warning, What: fmt.Sprintf("slow disk: WAL syncs are taking %.0f ms on average, which delays every write on this node", 1000*seconds/syncs),
		Todo: "check what else is using the disk, or move the store to a faster one"}
}

func checkCompaction(_ *clusterState, n *pb.NodeInfo) *Finding {
	const maxSublevels = 20
	sublevels := n.GetGauges()["l0_sublevels"]
	if sublevels < maxSublevels {
		return nil
	}
	return &Finding{Severity: Warning, What: fmt.Sprintf("storage compaction is falling behind: L0 has %.0f sublevels, which slows down reads", sublevels),
		Doing: "the store is compacting as fast as its disk and CPU allow", Todo: "reduce the write load, or add nodes"}
}

// checkOldVersions finds stores that consist mostly of old versions. A single value that is
// overwritten again and again can take more space than everything else.
func checkOldVersions(s *clusterState, n *pb.NodeInfo) *Finding {
	const minBytes = 64 << 20
	data, old := s.storedBytes(n)
	if old < minBytes || old < data {
		return nil
	}
	f := &Finding{Severity: Note, What: fmt.Sprintf("its store holds %s of overwritten and deleted values, and %s of current ones", words.Size(old), words.Size(data)) + largeKeysText(n),
		Doing: "they are removed after kv.retention, " +
			cmp.Or(s.setting(catalog.KVRetention), "which is currently unknown"),
		Todo: "if they take too much space, write these keys less often, or shorten the retention (`kiloraft settings set kv.retention 1m`)"}
	if policy, _ := autocompact.Parse(s.setting(catalog.EtcdCompaction)); !policy.FollowsRetention() {
		f.Doing += ", once they are compacted; etcd.compaction is " + policy.String()
		f.Todo = "if they take too much space, run `etcdctl compaction`, or " + s.advice().compactSooner
	}
	return f
}
