package cluster

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/output"
	"github.com/kiloraft/kiloraft/placement/catalog"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// checkDiskSpace finds disks that are low on space, and says what takes it.
func checkDiskSpace(s *clusterState) []finding {
	return s.checkLiveNodes(func(n *kiloraftpb.NodeInfo) *finding {
		pressure := n.GetGauges()["disk_pressure"]
		if pressure <= 0 {
			return s.crowdedDisk(n)
		}
		f := &finding{Severity: severityWarning,
			What:  fmt.Sprintf("only %s of its disk of %s are free; %s", output.BytesText(n.GetAvailableBytes()), output.BytesText(n.GetCapacityBytes()), s.usageText(n)),
			Doing: "replicas go to other nodes if these have space, and old versions are kept for a shorter time",
			Todo:  "delete data, add space, or add a node"}
		if pressure >= 100 {
			f.Severity = severityCritical
			f.Doing = "its shards refuse values; reads and deletes work, and writes resume by themselves when there is free space"
		}
		return f
	})
}

// crowdedDisk returns a note if a disk without pressure is above placement.low_space, which other files cause.
func (s *clusterState) crowdedDisk(n *kiloraftpb.NodeInfo) *finding {
	setting, _ := catalog.FindSetting(catalog.PlacementLowSpace)
	low, err := setting.Parse(s.setting(catalog.PlacementLowSpace))
	capacity := n.GetCapacityBytes()
	if err != nil || capacity == 0 || 100*(capacity-n.GetAvailableBytes()) < uint64(low)*capacity {
		return nil
	}
	return &finding{Severity: severityNote,
		What:  fmt.Sprintf("only %s of its disk of %s are free, and its store takes %s", output.BytesText(n.GetAvailableBytes()), output.BytesText(capacity), output.BytesText(n.GetBytes())),
		Doing: "replicas go to other nodes if these have space",
		Todo:  "keep other files from filling the disk: on a full one its shards refuse values"}
}

// checkDiskStall finds disks that hang.
func checkDiskStall(s *clusterState) []finding {
	return s.checkLiveNodes(func(n *kiloraftpb.NodeInfo) *finding {
		stall := time.Duration(n.GetGauges()["disk_stall_seconds"]) * time.Second
		if stall <= 0 {
			return nil
		}
		return &finding{Severity: severityCritical, What: "its disk has been hanging for " + output.DurationText(stall),
			Doing: "it gives up its leaders, and ends after " + output.DurationText(storage.DiskStallMax),
			Todo:  "check the disk and the kernel's log; the node's log names the file"}
	})
}

// usageText says what the store of a node consists of, and names its largest shards and keys.
func (s *clusterState) usageText(n *kiloraftpb.NodeInfo) string {
	const listed = 3
	data, old := s.storedBytes(n)
	text := fmt.Sprintf("its store has %s of keys and values, and %s of old versions", output.BytesText(data), output.BytesText(old))
	shards := slices.Clone(s.now.shards)
	slices.SortStableFunc(shards, func(a, b *kiloraftpb.ShardInfo) int { return cmp.Compare(b.GetBytes(), a.GetBytes()) })
	var largest []string
	for _, sh := range shards {
		if len(largest) < listed && sh.GetBytes() > 0 && hasReplicaOn(sh, n.GetId()) {
			largest = append(largest, fmt.Sprintf("%d (%s)", sh.GetDescriptor_().GetId(), output.BytesText(sh.GetBytes())))
		}
	}
	if len(largest) > 0 {
		text += "; the largest shards are " + strings.Join(largest, ", ")
	}
	return text + largeKeysText(n)
}

// storedBytes estimates what keys with their newest values take in the tables of a node, and what
// old versions take. Deleted data counts as old until it is compacted.
func (s *clusterState) storedBytes(n *kiloraftpb.NodeInfo) (data, old uint64) {
	for _, sh := range s.now.shards {
		if hasReplicaOn(sh, n.GetId()) {
			data += sh.GetBytes()
		}
	}
	tables, kept := uint64(n.GetGauges()["table_bytes"]), data+n.GetLogBytes()
	return data, tables - min(tables, kept)
}

func hasReplicaOn(sh *kiloraftpb.ShardInfo, node uint64) bool {
	return slices.ContainsFunc(sh.GetDescriptor_().GetReplicas(), func(r *kiloraftpb.Replica) bool { return r.GetNode() == node })
}

// largeKeysText names the keys whose versions take much space, or returns "".
func largeKeysText(n *kiloraftpb.NodeInfo) string {
	const minBytes, keyWidthMax = 16 << 20, 40
	var keys []string
	for _, k := range n.GetLargeKeys() {
		if k.GetBytes() >= minBytes {
			keys = append(keys, fmt.Sprintf("%s (%s)", output.Truncate(shard.FormatKey(k.GetKey()), keyWidthMax), output.BytesText(k.GetBytes())))
		}
	}
	if len(keys) == 0 {
		return ""
	}
	return "; the largest keys with their versions are " + strings.Join(keys, ", ")
}

// checkShortRetention finds out whether full disks shorten the retention. It is the same on all
// nodes, so one finding is enough.
func checkShortRetention(s *clusterState) []finding {
	setting, _ := catalog.FindSetting(catalog.KVRetention)
	value, err := setting.Parse(s.setting(catalog.KVRetention))
	if err != nil {
		return nil // not known now
	}
	set := time.Duration(value)
	shortest := set
	for _, n := range s.now.status.GetNodeInfos() {
		if seconds, known := n.GetGauges()["retention_seconds"]; known && n.GetLive() {
			shortest = min(shortest, time.Duration(seconds*float64(time.Second)))
		}
	}
	if shortest == set {
		return nil
	}
	return []finding{{Severity: severityWarning, About: "cluster",
		What:  fmt.Sprintf("old versions are kept for %s only, and not for kv.retention (%s), because a disk is nearly full", output.DurationText(shortest.Round(time.Second)), output.DurationText(set)),
		Doing: "the retention gets longer again when the disks have free space"}}
}

// checkOldVersions finds stores that consist mostly of old versions. A single value that is
// overwritten again and again can take more space than everything else.
func checkOldVersions(s *clusterState) []finding {
	const minBytes = 64 << 20
	return s.checkLiveNodes(func(n *kiloraftpb.NodeInfo) *finding {
		data, old := s.storedBytes(n)
		if old < minBytes || old < data {
			return nil
		}
		return &finding{Severity: severityNote, What: fmt.Sprintf("overwritten and deleted values take %s of its store, and current ones %s", output.BytesText(old), output.BytesText(data)) + largeKeysText(n),
			Doing: "they are removed after kv.retention, " + cmp.Or(s.setting(catalog.KVRetention), "which is not known now"),
			Todo:  "if they take too much space, write these keys less often, or shorten the retention (`kiloraft settings set kv.retention 1m`)"}
	})
}
