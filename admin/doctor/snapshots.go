package doctor

import (
	"cmp"
	"fmt"

	"github.com/kiloraft/kiloraft/api"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/placement"
)

// checkSnapshotSpace finds shards whose snapshots do not fit on a node's disk. A full disk has a finding of its own.
func checkSnapshotSpace(s *clusterState, n *pb.NodeInfo) *Finding {
	if n.GetCapacityBytes() == 0 || n.GetGauges()["disk_pressure"] >= 100 {
		return nil
	}
	available := n.GetAvailableBytes()
	for _, sh := range s.now.GetShardInfos() {
		available += progressOn(sh, n.GetId()).GetSnapshotBytes()
	}
	room := placement.SnapshotRoom(n.GetCapacityBytes(), available)
	var ids []uint64
	var largest uint64
	waiting := false
	for _, sh := range s.now.GetShardInfos() {
		bytes := api.SnapshotBytes(api.LeaderReplica(sh), findNode(s.now, sh.GetLeaderNode()))
		if bytes > room && hasReplicaOn(sh, n.GetId()) && len(sh.GetDescriptor_().GetReplicas()) > 1 {
			ids, largest = append(ids, shardID(sh)), max(largest, bytes)
			waiting = waiting || progressOn(sh, n.GetId()).GetSnapshot()
		}
	}
	if len(ids) == 0 {
		return nil
	}
	severity, effect := Note, "may be unable to catch up after a long absence"
	if waiting {
		severity, effect = Warning, "cannot catch up"
	}
	f := &Finding{Severity: severity,
		What: fmt.Sprintf("%s: its disk has room for a snapshot of %s, and one of %s takes up to %s with old versions",
			effect, words.Size(room), shardNames(ids), words.Size(largest)),
		Doing: cmp.Or(s.explanations[ids[0]], "such shards are split, unless the disk is nearly full"),
		Todo:  "if this persists, free some space on that disk, or lower kv.retention"}
	if s.paused() {
		f.Todo = "run `kiloraft placement resume`; no shards are split while placement is paused"
	}
	return f
}

// progressOn returns what a shard's leader knows of the replica on a node, or nil.
func progressOn(sh *pb.ShardInfo, node uint64) *pb.MemberProgress {
	for _, r := range sh.GetDescriptor_().GetReplicas() {
		if r.GetNode() != node {
			continue
		}
		for _, p := range api.LeaderReplica(sh).GetProgress() {
			if p.GetReplica() == r.GetId() {
				return p
			}
		}
	}
	return nil
}
