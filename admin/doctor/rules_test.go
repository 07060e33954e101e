package doctor

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/access/refusals"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/shard"
)

// healthyShard returns a shard with voters on nodes, the first of which leads.
func healthyShard(id uint64, nodes ...uint64) *pb.ShardInfo {
	s := &pb.ShardInfo{LeaderNode: nodes[0], Term: 3, Descriptor_: &pb.Descriptor{Id: id, Epoch: &pb.Epoch{Version: 1, ConfVersion: 5}}}
	for i, n := range nodes {
		s.Descriptor_.Replicas = append(s.Descriptor_.Replicas, &pb.Replica{Id: uint64(i + 1), Node: n, Role: uint32(shard.Voter)})
		s.Replicas = append(s.Replicas, &pb.ReplicaInfo{Node: n, Replica: uint64(i + 1), Leading: i == 0, Term: 3})
	}
	return s
}

func healthySample() *pb.StatusResponse {
	s := &pb.StatusResponse{Healthy: true, Nodes: 3, NodesLive: 3, Shards: 2, ShardInfos: []*pb.ShardInfo{healthyShard(1, 1, 2, 3), healthyShard(2, 2, 3, 1)}}
	for id := range uint64(3) {
		s.NodeInfos = append(s.NodeInfos, &pb.NodeInfo{Id: id + 1, Address: fmt.Sprintf("n%d:1", id+1), Live: true, State: "serving", Shards: 2, Leaders: 1,
			Incarnation: 2, UptimeSeconds: 9000, Version: "0.1.0", CapacityBytes: 100 << 30, AvailableBytes: 60 << 30,
			Counters: map[string]float64{"wal_syncs_total": 1000, "wal_sync_seconds_total": 1}, Gauges: map[string]float64{"l0_sublevels": 1, "snapshots_queued": 0}})
	}
	return s
}

// healthyState returns a cluster of three nodes without findings.
func healthyState() *clusterState {
	f := &clusterState{before: healthySample(), now: healthySample(), nowUnix: 1_800_000_000, placementRuns: true,
		settings: []*pb.Setting{{Name: "placement.paused", Value: "false"}, {Name: "placement.rebalance", Value: "true"}, {Name: "placement.dead_after", Value: "5m"}, {Name: "snapshot.rate", Value: "64MiB"}, {Name: "kv.retention", Value: "10m"}}}
	for _, n := range f.now.NodeInfos {
		n.Counters["wal_syncs_total"], n.Counters["wal_sync_seconds_total"] = 1100, 1.2
	}
	return f
}

func TestChecks(t *testing.T) {
	node := func(f *clusterState, id int) *pb.NodeInfo { return f.now.NodeInfos[id-1] }
	expires := func(seconds int64, c *pb.ExpiringCertificate) func(*clusterState) {
		return func(f *clusterState) {
			c.ExpiryUnix = int64(f.nowUnix) + seconds
			node(f, 1).ExpiringCertificates = []*pb.ExpiringCertificate{c}
		}
	}
	silent := func(f *clusterState, dead bool) {
		n := node(f, 3)
		n.Live, n.SilentSeconds, n.Dead = false, 130, dead
		f.now.NodesLive, f.now.Healthy = 2, false
		n.Outlook = "its 9 replicas are replaced in 2m50s unless it returns"
	}
	pause := func(f *clusterState) { f.settings[0].Value = "true" }
	overlap := func(s *pb.StatusResponse) {
		d, child := s.ShardInfos[1].Descriptor_, healthyShard(9, 2, 3)
		d.Start, d.End, d.Epoch.ConfVersion = shard.UserSpan().Start, shard.UserSpan().End, shard.RecoveryJump
		child.Descriptor_.Start, child.Descriptor_.End = shard.UserKey([]byte("m")), shard.UserSpan().End
		s.ShardInfos = append(s.ShardInfos, child)
	}
	// sweeping gives shard 2 a sweep with a cursor in each sample; "": none.
	sweeping := func(f *clusterState, before, now string, age float64) {
		for sample, cursor := range map[*pb.StatusResponse]string{f.before: before, f.now: now} {
			if cursor != "" {
				sample.ShardInfos[1].Replicas[0].Sweeps = []*pb.Sweep{{Revision: 9, AgeSeconds: age, Start: []byte("\x02" + cursor), End: []byte("\x02z")}}
			}
		}
	}
	// merging lets shard 2 absorb a shard 3, in a merge that begins at a ConfVersion.
	merging := func(s *pb.StatusResponse, confVersion uint64, left, right shard.MergePhase) {
		s.ShardInfos = append(s.ShardInfos, healthyShard(3, 2, 3, 1))
		for i, phase := range []shard.MergePhase{left, right} {
			if phase != shard.NoMerge {
				s.ShardInfos[1+i].Descriptor_.Merge = &pb.Merge{Phase: uint32(phase), Left: 2, LeftConfVersion: confVersion, Right: 3}
			}
		}
	}
	// snapshot sets the size of shard 2, for which nodes 1 and 2 have room.
	snapshot := func(f *clusterState, bytes uint64, waiting bool) {
		leader := f.now.ShardInfos[1].Replicas[0]
		leader.SnapshotSize = &pb.SnapshotSize{Bytes: bytes}
		leader.Progress = []*pb.MemberProgress{{Replica: 2, Snapshot: waiting}}
		node(f, 1).AvailableBytes, node(f, 2).AvailableBytes = 90<<30, 90<<30
	}
	pin := func(unmet uint64, obstacle string) *pb.PinInfo {
		return &pb.PinInfo{Pin: &pb.Pin{Prefix: []byte("a/"), Nodes: []uint64{4, 5, 6}}, Known: true, Shards: 3,
			UnmetShards: unmet, Obstacle: obstacle}
	}
	var advice []string
	defer func() { checkAdviceFile(t, advice) }()
	for _, c := range []struct {
		name   string
		change func(*clusterState)
		want   []string // for each finding "severity about|part of its text|another part"
	}{
		{"pins", func(f *clusterState) { f.pins = []*pb.PinInfo{pin(0, ""), pin(1, ""), pin(2, "node 6 is dead")} },
			[]string{`warning prefix "a/"|its pin to nodes 4, 5, 6 is not met by 2 of 3 shards: node 6 is dead`,
				`note prefix "a/"|placement is moving them`}},
		{"many pins", func(f *clusterState) { f.pins = slices.Repeat([]*pb.PinInfo{pin(1, "node 6 is dead")}, 100) },
			append(slices.Repeat([]string{`warning prefix "a/"`}, pinFindingsMax), "warning cluster|90 more pins")},
		{"a dead node that many pins name", func(f *clusterState) {
			silent(f, true)
			f.pins = slices.Repeat([]*pb.PinInfo{{Pin: &pb.Pin{Prefix: []byte("a/"), Nodes: []uint64{1, 2, 3}}}}, 5)
		}, []string{"warning node 3|first add a node|unpin --prefix a/`|change 2 more pins|decommission 3"}},
		{"a pin for whose dead node there is a substitute", func(f *clusterState) {
			silent(f, true)
			f.now.NodeInfos = append(f.now.NodeInfos, &pb.NodeInfo{Id: 4, Live: true, State: "serving", Version: "0.1.0",
				Shards: 2, Leaders: 1, Incarnation: 2})
			f.pins = []*pb.PinInfo{pin(2, "node 3 is dead")}
			f.pins[0].Pin.Nodes = []uint64{1, 2, 3}
		}, []string{"warning node 3|--prefix a/ --nodes 1,2,4`, and then run", `warning prefix "a/"|--nodes 1,2,4`}},
		{"nothing", func(*clusterState) {}, nil},
		{"a shard that just fits on the disks", func(f *clusterState) { snapshot(f, 59<<30, false) }, nil},
		{"a shard that is too large for a disk", func(f *clusterState) { snapshot(f, 60<<30, false) },
			[]string{"note node 3|may be unable to catch up|59.5 GiB|shard 2 takes up to 60.0 GiB|are split"}},
		{"a replica that waits for such a shard", func(f *clusterState) { snapshot(f, 60<<30, true) },
			[]string{"warning node 3|cannot catch up|free some space"}},
		{"plaintext", func(f *clusterState) { f.plaintext = true },
			[]string{"note cluster|TLS is disabled|--certs-dir"}},
		{"a silent node", func(f *clusterState) { silent(f, false) }, []string{"warning node 3|unreachable at n3:1|(for 2m 10s)|its 9 replicas are replaced in 2m50s|restart it with its existing store"}},
		{"a lost zone with one node", func(f *clusterState) { silent(f, false); node(f, 3).Locality = "zone=c" },
			[]string{"warning node 3|the only node in zone=c"}},
		{"a lost zone", func(f *clusterState) {
			silent(f, false)
			node(f, 3).Locality, node(f, 2).Locality, node(f, 2).Live = "zone=c", "zone=c", false
		}, []string{"warning cluster|all of zone=c is unreachable (nodes 2, 3)", "warning node 2", "warning node 3"}},
		{"a dead member", func(f *clusterState) {
			silent(f, true)
			node(f, 3).Name, node(f, 1).Gauges["member_founds_if_wiped"] = "infra\n3", 0
		}, []string{`warning node 3|unreachable at n3:1 (infra\x0a3)|etcdctl member remove 3`}},
		{"a dead member of a newer cluster", func(f *clusterState) {
			silent(f, true)
			node(f, 1).Gauges["member_founds_if_wiped"], f.now.ClusterId = 0, []byte{0: 0x5f, 6: 0x81, 15: 0}
		}, []string{`warning node 3|etcdctl member remove 5f00000000000003`}},
		{"a dead member at cluster version 16", func(f *clusterState) {
			silent(f, true)
			node(f, 1).Gauges["member_founds_if_wiped"], f.now.ClusterId = 0, []byte{0: 0x5f, 6: 0x81, 15: 0}
			for _, n := range f.now.NodeInfos[:2] {
				n.ClusterVersions = &pb.ClusterVersions{Newest: 16, Minimum: 16, Active: 16}
			}
		}, []string{`warning node 3|etcdctl member remove 15f00000000003`}},
		{"certificates of clients", func(f *clusterState) {
			billing := &pb.ExpiringClient{Name: "billing", ExpiryUnix: int64(f.nowUnix) + 2*86400, Connections: 2,
				Address: "10.0.0.7:1"}
			rotated := &pb.ExpiringClient{Name: "app", ShortLived: true, Connections: 1, Address: "10.0.0.8:1"}
			node(f, 1).ExpiringClients = []*pb.ExpiringClient{billing, rotated}
			node(f, 2).ExpiringClients = []*pb.ExpiringClient{billing}
		}, []string{`warning cluster|"billing" expires in 2d|4 connections, including one from 10.0.0.7:1|renew`,
			`note cluster|"app" has expired (1 connection, from 10.0.0.8:1)`}},
		{"a store that is being replaced", func(f *clusterState) { silent(f, true); node(f, 2).Address = "n3:1" },
			[]string{"warning node 3|restart it with its existing store"}},
		{"a replaced store", func(f *clusterState) {
			f.now.NodeInfos = append(f.now.NodeInfos, &pb.NodeInfo{Id: 4, Address: "n3:1", Dead: true})
		}, []string{"warning node 4|replaced by node 3|run `kiloraft node decommission 4` to remove the old ID"}},
		{"a wide cluster", func(f *clusterState) { f.now.Nodes, f.now.NodesLive = 15, 15 }, []string{"note cluster|placement.replicas 5"}},
		{"rejections by limits", func(f *clusterState) {
			node(f, 1).RecurringRefusals = []*pb.RecurringRefusal{{Kind: uint32(refusals.Rate), Count: 9}}
		}, []string{"note node 1|kiloraft limit list"}},
		{"history that is never compacted", func(f *clusterState) {
			node(f, 1).Gauges["table_bytes"] = 1 << 30
			f.settings = append(f.settings, &pb.Setting{Name: "etcd.compaction", Value: "off"})
		}, []string{"note node 1|etcd.compaction is off|etcdctl compaction"}},
		{"debug logs", func(f *clusterState) {
			f.settings = append(f.settings, &pb.Setting{Name: "log.level", Value: "debug"})
		}, []string{"note cluster|log.level is debug"}},
		{"logs without warnings", func(f *clusterState) {
			f.settings = append(f.settings, &pb.Setting{Name: "log.level", Value: "error"})
		}, []string{"note cluster|log.level is error|log.level default"}},
		{"an authority that expires", func(f *clusterState) {
			node(f, 1).ExpiringCertificates = []*pb.ExpiringCertificate{
				{Name: "root", File: "ca.crt", Authority: true, Critical: true, ExpiryUnix: int64(f.nowUnix) + 2*86400}}
		}, []string{`critical node 1|the CA "root" in ca.crt|expires in 2d|renew or replace that CA`}},
		{"a standby", func(f *clusterState) {
			f.now.Standby = &pb.StandbyStatus{State: "following", LagSeconds: new(60.0)}
		}, []string{"note standby|following, lag 1m"}},
		{"a standby that is behind", func(f *clusterState) {
			f.now.Standby = &pb.StandbyStatus{State: "following", Source: "e:1", LagSeconds: new(61.0)}
		}, []string{"warning standby|1m 1s behind e:1|standby run"}},
		{"a fence", func(f *clusterState) {
			f.now.Standby = &pb.StandbyStatus{State: "fenced"}
		}, []string{"warning standby|is fenced|--cancel"}},
		{"a first copy", func(f *clusterState) { f.now.Backup = &pb.BackupStatus{Backup: &pb.Backup{Owner: "h:1"}} }, []string{"note backup|nothing is restorable yet"}},
		{"a fresh backup", func(f *clusterState) {
			f.now.Backup = &pb.BackupStatus{Backup: &pb.Backup{RestorableUnixNanos: 1}, AgeSeconds: 3}
		}, nil},
		{"an old backup", func(f *clusterState) {
			f.now.Backup = &pb.BackupStatus{Backup: &pb.Backup{Owner: "h:1", RestorableUnixNanos: 1, Trouble: "no space left"}, AgeSeconds: 61}
		}, []string{"warning backup|restorable up to|no space left|h:1"}},
		{"abandoned restores", func(f *clusterState) {
			f.now.Backup = &pb.BackupStatus{NowUnixNanos: 100e9, Restore: &pb.Restore{Phase: "loading", Command: "kiloraft restore --from b"}, PrefixRestores: []*pb.PrefixRestore{{Target: []byte("a/")}}}
		}, []string{"critical restore|kiloraft restore --from b", `warning restore|"a/"|--cancel`}},
		{"a dead node", func(f *clusterState) { silent(f, true) }, []string{"warning node 3|kiloraft node decommission 3"}},
		{"a silent node without the meta shard", func(f *clusterState) {
			silent(f, false)
			for _, sh := range f.now.ShardInfos {
				sh.LeaderNode = 0
			}
			f.now.Leaderless, f.now.UnderReplicated, f.settings, f.placementRuns = 2, 2, nil, false
			f.metaShardErrors = []string{"the meta shard has no known leader"}
		}, []string{"critical shards 1, 2|no leader|elected as soon as a quorum|start node 3", "warning node 3|cannot be replaced while the meta shard has no leader"}},
		{"a shard without a quorum", func(f *clusterState) {
			silent(f, false)
			sh := f.now.ShardInfos[1]
			sh.LeaderNode, sh.Replicas, f.now.Leaderless, f.now.UnderReplicated = 0, sh.Replicas[:1], 1, 1
		}, []string{"critical shard 2|no leader|start node 3; if addresses|debug recover", "warning node 3"}},
		{"the view of a minority", func(f *clusterState) {
			f.now.NodesLive, f.now.ShardInfos[0].LeaderNode = 1, 0
		}, []string{"note cluster|a node that can reach only 1 of 3 nodes|partitioned"}},
		{"nodes that join", func(f *clusterState) {
			f.before.Joining, f.now.Joining = []string{"n4:1"}, []string{"n4:1", "n5:1"}
		}, []string{"warning cluster|the node at n4:1|has not joined"}},
		{"a drained node", func(f *clusterState) { node(f, 1).State, node(f, 1).Leaders = "draining", 0 }, []string{"note node 1|drained: it leads no shard"}},
		{"a silent node while placement is paused", func(f *clusterState) { silent(f, false); pause(f) }, []string{"warning node 3|while placement is paused", "warning placement|paused|kiloraft placement resume"}},
		{"leaders without revisions", func(f *clusterState) {
			f.before.ShardsWithoutRevisions, f.now.ShardsWithoutRevisions = 1, 1
		}, []string{"critical cluster|1 shard cannot get revisions|network"}},
		{"a moment without revisions", func(f *clusterState) { f.now.ShardsWithoutRevisions = 1 }, nil},
		{"a shard without a leader", func(f *clusterState) {
			f.now.ShardInfos[1].LeaderNode, f.now.Leaderless, f.now.UnderReplicated = 0, 1, 1
			f.explanations = map[uint64]string{2: "no leader is known: a majority of nodes 1, 2, 3 has to be up"}
		}, []string{"critical shard 2|no leader|a majority of nodes 1, 2, 3|check the logs"}},
		{"a transaction without an outcome", func(f *clusterState) {
			for i, sh := range f.now.ShardInfos[:2] {
				sh.Descriptor_.Start, sh.Descriptor_.End = []byte{2, byte('a' + i)}, []byte{2, byte('b' + i)}
			}
			f.now.ShardInfos = append(f.now.ShardInfos, healthyShard(3, 1, 2, 3))
			for i, sh := range f.now.ShardInfos[1:] {
				sh.Replicas[0].OldParts = &pb.OldParts{Count: 3, Blocked: 4, MoreKeys: 2, Keys: []*pb.BlockedKeys{{Start: []byte("\x02k")}, {Start: []byte("\x02m"), End: []byte("\x02p")}},
					Oldest: &pb.HeldPart{Attempt: fmt.Sprintf("%d.2.1", 7-i), AgeSeconds: 70 + float64(i), Anchor: []byte("\x02aa")}}
			}
		}, []string{"critical shards 2, 3|is blocking k, m to p and 2 more; 8 requests are waiting (for 1m 11s)|shard 1 decides its outcome (attempt 6.2.1, key aa)|check the log of node 1, which leads shard 1"}},
		{"a transaction that a lost shard decides", func(f *clusterState) {
			silent(f, false)
			f.now.ShardInfos[0].Descriptor_.Start, f.now.ShardInfos[0].Descriptor_.End, f.now.ShardInfos[0].LeaderNode = []byte{2}, []byte{3}, 0
			f.now.Leaderless, f.now.UnderReplicated = 1, 1
			f.now.ShardInfos[1].Replicas[0].OldParts = &pb.OldParts{Count: 1, Keys: []*pb.BlockedKeys{{Start: []byte("\x02k")}}, Oldest: &pb.HeldPart{AgeSeconds: 11, Anchor: []byte("\x02a")}}
		}, []string{"critical shard 1|no leader", "critical shard 2|restore quorum for shard 1: start node 3", "warning node 3"}},
		{"a short sweep", func(f *clusterState) { sweeping(f, "", "a", 1) }, nil},
		{"a long sweep", func(f *clusterState) { sweeping(f, "a", "m", 30) }, []string{"note shard 2|large delete at revision 9 is in progress|in [m, z) are blocked (for 30s)"}},
		{"a sweep that has just begun to stand", func(f *clusterState) { sweeping(f, "a", "a", 3) }, []string{"note shard 2|is in progress"}},
		{"a sweep that has stalled", func(f *clusterState) { sweeping(f, "a", "a", 30) }, []string{"critical shard 2|is stuck|log of node 2|transfer-leader 2"}},
		{"a sweep that stands for less than two long elections", func(f *clusterState) {
			sweeping(f, "a", "a", 30)
			f.now.NodeInfos[0].Gauges = map[string]float64{"election_timeout_seconds": 20}
		}, []string{"note shard 2|is in progress"}},
		{"the sweep of a lease that waits for another on its node", func(f *clusterState) {
			sweeping(f, "a", "a", 30)
			f.now.ShardInfos[1].Replicas[0].Sweeps[0].Lease = 7
			leader := f.before.ShardInfos[1].Replicas[0]
			leader.Sweeps = append(leader.Sweeps, &pb.Sweep{Revision: 8})
		}, []string{"note shard 2|the revocation of lease|of its keys in [a, z)"}},
		{"one merge after another", func(f *clusterState) {
			merging(f.before, 5, shard.MergeOpen, shard.MergeFrozen)
			merging(f.now, 8, shard.MergeOpen, shard.MergeFrozen)
		}, nil},
		{"a merge whose left shard has no leader", func(f *clusterState) {
			merging(f.before, 5, shard.MergeOpen, shard.MergeFrozen)
			merging(f.now, 5, shard.MergeOpen, shard.MergeFrozen)
			silent(f, false)
			f.now.ShardInfos[1].LeaderNode, f.now.Leaderless = 0, 1
		}, []string{"critical shard 2|no leader", "critical shards 2, 3|shard 3 is frozen|restore quorum for shard 2: start node 3", "warning node 3"}},
		{"an aborted merge that does not end", func(f *clusterState) {
			merging(f.before, 5, shard.MergeOpen, shard.NoMerge)
			merging(f.now, 5, shard.MergeAborted, shard.NoMerge)
		}, []string{"warning shards 2, 3|shard 2 is available, but cannot be split or moved|log of node 2"}},
		{"no replica of the meta shard", func(f *clusterState) {
			f.now.ShardInfos = f.now.ShardInfos[1:]
			f.now.Leaderless, f.now.UnderReplicated, f.metaShardErrors = 1, 1, []string{"no endpoint serves"}
		}, []string{"critical meta shard|no leader"}},
		{"a request to the meta shard that fails", func(f *clusterState) { f.metaShardErrors = []string{"denied"} }, []string{"warning cluster|denied"}},
		{"many shards without enough voters", func(f *clusterState) {
			f.explanations = map[uint64]string{}
			for id := uint64(3); id < 12; id++ {
				f.now.ShardInfos = append(f.now.ShardInfos, healthyShard(id, 1, 2))
				f.explanations[id] = "needs 1 more of 3 voters"
			}
			f.now.UnderReplicated = 9
		}, []string{"warning shards 3, 4, 5, 6, 7 and 4 more|fewer than 3 voters|needs 1 more of 3 voters"}},
		{"voters that lag", func(f *clusterState) { f.now.UnderReplicated = 1 }, []string{"warning cluster|1 of 2 shards are under-replicated"}},
		{"the cause of lagging voters comes first", func(f *clusterState) { silent(f, false); f.now.UnderReplicated = 1 },
			[]string{"warning node 3|unreachable", "warning cluster|under-replicated"}},
		{"a stopped replica", func(f *clusterState) { f.now.ShardInfos[0].Replicas[1].Stopped = "checksum" }, []string{"critical shard 1|node 2 has stopped: checksum"}},
		{"an outvoted replica", func(f *clusterState) { f.now.ShardInfos[0].Replicas[1].Quarantine = 3 }, []string{"critical shard 1|node 2 differs from the majority|rebuilt automatically"}},
		{"an outvoted replica that cannot be set aside", func(f *clusterState) {
			r := f.now.ShardInfos[0].Replicas[1]
			r.Quarantine, r.CannotSetAside, node(f, 2).Gauges["set_aside_copies"] = 3, true, 3
		}, []string{"critical shard 1|not be rebuilt|delete one", "warning node 2|3 in total|until you delete a copy"}},
		{"no majority of digests", func(f *clusterState) { f.now.ShardInfos[0].Replicas[1].Quarantine = 2 }, []string{"critical shard 1|nothing is erased|nodes that are down"}},
		{"a replica that differs", func(f *clusterState) { f.now.ShardInfos[0].Replicas[1].Check = &pb.ReplicaCheck{Differs: true} }, []string{"critical shard 1|node 2 differs from the leader's on node 1|debug check 1"}},
		{"a joint configuration for a while", func(f *clusterState) {
			f.before.ShardInfos[1].Descriptor_.Replicas[2].Role, f.now.ShardInfos[1].Descriptor_.Replicas[2].Role = uint32(shard.Outgoing), uint32(shard.Outgoing)
		}, nil},
		{"a joint configuration with a silent node", func(f *clusterState) {
			silent(f, false)
			f.before.ShardInfos[1].Descriptor_.Replicas[2].Role, f.now.ShardInfos[1].Descriptor_.Replicas[2].Role = uint32(shard.Outgoing), uint32(shard.Outgoing)
		}, []string{"warning node 3", "warning shard 2|joint configuration|some voters are unreachable|shard show 2"}},
		{"a joint configuration that is new", func(f *clusterState) {
			f.now.ShardInfos[1].Descriptor_.Replicas[2].Role, f.now.ShardInfos[1].Descriptor_.Epoch.ConfVersion = uint32(shard.Outgoing), 6
		}, nil},
		{"a long operation", func(f *clusterState) {
			f.operations = []*pb.Operation{{Id: 4, Kind: "move", Shard: 2, SourceNode: 1, TargetNode: 4, State: "running", Progress: "node 4 does not answer", BeganUnix: f.nowUnix - 3600}}
		}, []string{"warning operation 4|move the replica of shard 2|(for 1h 0m)|node 4 does not answer|ops cancel 4"}},
		{"an operation that has much to copy", func(f *clusterState) {
			f.operations = []*pb.Operation{{Id: 4, Kind: "move", Shard: 2, State: "running", BeganUnix: f.nowUnix - 3600, BytesTotal: 10 << 30}}
		}, nil},
		{"operations that failed", func(f *clusterState) {
			f.operations = []*pb.Operation{{Id: 4, Kind: "move", State: "failed", Reason: "node 4 is dead", EndedUnix: f.nowUnix - 60}, {Id: 5, Kind: "move", State: "failed", EndedUnix: f.nowUnix - 9999}, {Id: 6, Kind: "move", State: "done", EndedUnix: f.nowUnix}}
		}, []string{"note operation 4|node 4 is dead|(1m 0s ago)"}},
		{"placement does not run", func(f *clusterState) {
			f.placementRuns = false
		}, []string{"warning placement|not running"}},
		{"a shard that a recovery did not know", func(f *clusterState) { overlap(f.before); overlap(f.now) }, []string{"critical shards 2, 9|keys from m on|shard 2 was recovered|stop nodes 3, and keep their stores|replicas of shard 9"}},
		{"a split that is being applied", func(f *clusterState) { overlap(f.now) }, nil},
		{"a slow node", func(f *clusterState) { node(f, 2).SlowSeconds = 70 }, []string{"warning node 2|wait more than 250ms|(for 1m 10s)|still leads 1 shard"}},
		{"a slow node without leaders", func(f *clusterState) { node(f, 2).SlowSeconds, node(f, 2).Leaders, node(f, 1).Leaders = 70, 0, 30 }, []string{"warning node 2|all its leaders have moved|healthy for a minute", "note cluster|node 1 has 30 leaders, and node 3 has 1"}},
		{"a slow node while placement is paused", func(f *clusterState) { node(f, 2).SlowSeconds = 70; pause(f) }, []string{"warning node 2|while placement is paused", "warning placement"}},
		{"replicas that a recovery has removed", func(f *clusterState) {
			node(f, 2).Gauges["set_aside_copies"], node(f, 2).Gauges["set_aside_bytes"] = 1, 3<<30
		}, []string{"warning node 2|up to 3.0 GiB|debug restore"}},
		{"encrypted stores", encryptStores(1, 2, 3), nil},
		{"plain stores among encrypted ones", encryptStores(2), []string{"warning cluster|not on nodes 1|--store-key-file"}},
		{"etcd's files beside an encrypted store", func(f *clusterState) {
			encryptStores(1, 2, 3)(f)
			node(f, 2).UnprotectedFiles = []string{"d/member/snap/db.etcd*"}
		}, []string{"warning node 2|d/member/snap/db.etcd*|delete"}},
		{"a plain backup of plain stores", backUpWithoutAKey, nil},
		{"a plain backup of encrypted stores", func(f *clusterState) { encryptStores(1, 2, 3)(f); backUpWithoutAKey(f) },
			[]string{"note backup|has no key|--key-file"}},
		{"refusals that recur", func(f *clusterState) {
			node(f, 2).RecurringRefusals = []*pb.RecurringRefusal{
				{Kind: uint32(refusals.AnswerTooLarge), Count: 7, Seconds: 70, Method: "/etcdserverpb.KV/Range"}, {Kind: 99, Count: 5},
				{Kind: uint32(refusals.NoMemory), Count: 5}}
		}, []string{"warning node 2|response is too large|7 calls, most recently KV/Range|(for 1m 10s)|more memory",
			"warning node 2|used up their memory|raise --memory", "note node 2|newer"}},
		{"a broken link", func(f *clusterState) {
			node(f, 1).BrokenLinks = []*pb.BrokenLink{{Node: 3}}
			node(f, 3).BrokenLinks = []*pb.BrokenLink{{Node: 1, Relay: 2, Seconds: 70}}
		}, []string{"warning node 3|link to node 1|(for 1m 10s)|node 2 is relaying|n3:1 and n1:1"}},
		{"a broken link without a relay", func(f *clusterState) {
			node(f, 1).BrokenLinks, node(f, 3).BrokenLinks = []*pb.BrokenLink{{Node: 3}}, []*pb.BrokenLink{{Node: 1}}
		}, []string{"critical node 1|link to node 3|no other node is relaying"}},
		{"a node that has just returned", func(f *clusterState) { node(f, 1).BrokenLinks = []*pb.BrokenLink{{Node: 3}} }, nil},
		{"a copy of a store", func(f *clusterState) {
			node(f, 2).Address = "own:7400"
			node(f, 1).RefusedStores = []*pb.RefusedStore{{Node: 2, Address: "copy:7400", Reason: "copied store", AgeSeconds: 60}}
		}, []string{"warning node 2|own:7400|copy:7400|permanently rejected"}},
		{"a copy of a store, long ago", func(f *clusterState) {
			node(f, 1).RefusedStores = []*pb.RefusedStore{{Node: 2, Address: "copy:7400", Reason: "copied store", AgeSeconds: 4000}}
		}, nil},
		{"a disk that fills", func(f *clusterState) {
			n := node(f, 2)
			n.AvailableBytes, n.Gauges["disk_pressure"], n.Gauges["table_bytes"] = 19<<30, 7, 70<<20
			f.now.ShardInfos[1].Bytes, f.now.ShardInfos[1].Replicas[0].Bytes = 30<<20, 30<<20
			n.LargeKeys = []*pb.LargeKey{{Key: []byte("\x02big"), Bytes: 20 << 20}, {Key: []byte("\x02small"), Bytes: 1 << 20}}
			n.Gauges["retention_seconds"] = 300
		}, []string{"warning node 2|low disk space: 19.0 GiB free of 100 GiB|30.0 MiB of keys and values, and 40.0 MiB of old versions|largest shards are 2 (30.0 MiB)|big (20.0 MiB)|add a node",
			"warning cluster|kept for only 5m|kv.retention (10m)"}},
		{"a disk with many other files", func(f *clusterState) {
			f.settings = append(f.settings, &pb.Setting{Name: "placement.low_space", Value: "80"})
			node(f, 2).AvailableBytes = 19 << 30
		}, []string{"note node 2|low disk space: 19.0 GiB free of 100 GiB|other files"}},
		{"an overload that enters through other nodes", func(f *clusterState) {
			node(f, 1).Gauges["overload_seconds"] = 12
			f.callers = []*pb.CallerRow{
				{Node: 1, Host: "10.0.0.1", Method: "KV/Range", Calls: 900, Seconds: 30},
				{Node: 2, Host: "10.0.0.7", User: "import", Method: "KV/Txn", Calls: 20, Seconds: 20},
				{Node: 3, Host: "10.0.0.7", User: "import", Method: "KV/Txn", Calls: 25, Seconds: 20},
			}
		}, []string{`warning cluster|overloaded: requests on node 1|10.0.0.7 (user "import"), with 45 KV/Txn calls`}},
		{"a disk that hangs", func(f *clusterState) { node(f, 2).Gauges["disk_stall_seconds"] = 7 }, []string{"critical node 2|hanging for 7|exit if the hang lasts 30"}},
		{"a disk that is full", func(f *clusterState) { node(f, 2).AvailableBytes, node(f, 2).Gauges["disk_pressure"] = 4<<30, 100 }, []string{"critical node 2|reject new keys"}},
		{"one value that is overwritten", func(f *clusterState) {
			node(f, 1).Gauges["table_bytes"] = 500 << 20
			node(f, 1).LargeKeys = []*pb.LargeKey{{Key: []byte("\x02big"), Bytes: 490 << 20}}
		}, []string{"note node 1|500 MiB of overwritten and deleted values|big (490 MiB)|kv.retention, 10m|kiloraft settings set kv.retention"}},
		{"a disk of which nothing is known", func(f *clusterState) { node(f, 2).CapacityBytes, node(f, 2).AvailableBytes = 0, 0 }, nil},
		{"a certificate that expires", expires(10*86400, &pb.ExpiringCertificate{File: "node.crt"}),
			[]string{"warning node 1|(node.crt) expires in 10d 0h|cert create-node"}},
		{"a certificate that expires soon", expires(86400, &pb.ExpiringCertificate{Critical: true}),
			[]string{"critical node 1|expires in 1d 0h"}},
		{"a certificate that has expired", expires(-1, &pb.ExpiringCertificate{}),
			[]string{"critical node 1|has expired"}},
		{"an expired certificate for etcd's clients", expires(-1, &pb.ExpiringCertificate{EtcdPort: true}),
			[]string{"critical node 1|etcd client port has expired|--cert-file"}},
		{"a member that lists only itself", func(f *clusterState) { node(f, 1).Gauges["member_founds_if_wiped"] = 1 },
			[]string{"note node 1|second cluster|--initial-cluster-state existing"}},
		{"a shared authority", func(f *clusterState) { node(f, 1).Gauges["member_shares_authority"] = 1 }, nil},
		{"a shared authority and users", func(f *clusterState) {
			node(f, 1).Gauges["member_shares_authority"], node(f, 1).Gauges["auth_enabled"] = 1, 1
		}, []string{"warning node 1|share a CA|--peer-cert-allowed-cn"}},
		{"calls during an election", func(f *clusterState) {
			f.callers = []*pb.CallerRow{{Node: 1, MaxSeconds: 4, Calls: 9, SlowSeconds: 5, UnreadSeconds: 5}}
		}, []string{"note node 1|4.0 s"}},
		{"slow calls and an unread watch", func(f *clusterState) {
			f.callers = []*pb.CallerRow{
				{Node: 1, Host: "10.0.0.7", User: "job", Method: "KV/Range", Prefix: "/a/", MaxSeconds: 9, SlowSeconds: 18},
				{Node: 2, Host: "10.0.0.8", Prefix: "/b/", UnreadSeconds: 40},
			}
		}, []string{`warning node 1|10.0.0.7 (user "job")|9.0 s|KV/Range calls for "/a/"`,
			`warning node 2|10.0.0.8|"/b/"|40s`}},
		{"a distant node", func(f *clusterState) { node(f, 3).Gauges["nearest_round_trip_seconds"] = 0.2 },
			[]string{"note node 3|200 ms"}},
		{"a slow disk", func(f *clusterState) { node(f, 3).Counters["wal_sync_seconds_total"] = 9 }, []string{"warning node 3|taking 80 ms"}},
		{"a slow disk of which too little was seen", func(f *clusterState) {
			node(f, 3).Counters["wal_syncs_total"], node(f, 3).Counters["wal_sync_seconds_total"] = 1002, 2
		}, nil},
		{"compaction behind", func(f *clusterState) { node(f, 3).Gauges["l0_sublevels"] = 25 }, []string{"warning node 3|L0 has 25 sublevels"}},
		{"a queue of snapshots", func(f *clusterState) {
			f.before.NodeInfos[0].Gauges["snapshots_queued"], node(f, 1).Gauges["snapshots_queued"] = 40, 41
		}, []string{"warning node 1|41 snapshots are waiting to be sent|64MiB per second"}},
		{"a queue of snapshots that gets shorter", func(f *clusterState) {
			f.before.NodeInfos[0].Gauges["snapshots_queued"], node(f, 1).Gauges["snapshots_queued"] = 42, 41
		}, nil},
		{"restarts", func(f *clusterState) { node(f, 2).Incarnation, node(f, 2).UptimeSeconds = 9, 30 }, []string{"warning node 2|started 9 times, compared with 2|(30s ago)"}},
		{"a recovery", func(f *clusterState) { node(f, 2).Incarnation, node(f, 2).UptimeSeconds = 100_003, 30 }, nil},
		{"restarts of long ago", func(f *clusterState) { node(f, 2).Incarnation = 9 }, nil},
		{"versions", func(f *clusterState) { node(f, 2).Version = "0.2.0" }, []string{"warning cluster|0.1.0 on 1, 3; 0.2.0 on 2"}},
		{"an upgrade that is half done", func(f *clusterState) {
			node(f, 2).Version, node(f, 2).ClusterVersions = "0.2.0", &pb.ClusterVersions{Newest: 2}
		}, []string{"warning cluster|is in progress|restart nodes 1, 3"}},
		{"an upgrade that is not finalized", func(f *clusterState) {
			for _, n := range f.now.NodeInfos {
				n.ClusterVersions = &pb.ClusterVersions{Newest: 2}
			}
		}, []string{"note cluster|not finalized|upgrade finalize"}},
		{"a finalization that waits for an old node", func(f *clusterState) {
			node(f, 1).ClusterVersions = &pb.ClusterVersions{Newest: 2, Minimum: 2}
			node(f, 2).ClusterVersions = node(f, 1).ClusterVersions
		}, []string{"warning node 3|rejected|up to 1|start the node with a binary that supports version 2", "warning cluster|waiting for node 3|decommission"}},
		{"a bad setting", func(f *clusterState) { f.settings[2].Problem = "is of no known format" }, []string{"warning setting placement.dead_after|no known format|settings set placement.dead_after"}},
		{"nodes on their way out", func(f *clusterState) { node(f, 1).State, node(f, 2).State = "draining", "decommissioning" }, []string{"note node 1|draining: it still leads 1 shard|--undo", "note node 2|decommissioned|2 left"}},
		{"an even number of voters", func(f *clusterState) { f.now.ShardInfos[1] = healthyShard(2, 1, 2, 3, 4) }, []string{"note shard 2|even number of voters"}},
		{"a shard that cannot be split", func(f *clusterState) {
			f.now.ShardInfos[1].Replicas[0].SplitReason, f.now.ShardInfos[1].Replicas[0].SplitRefusal = "load", "one key has it all"
			f.now.ShardInfos[1].Replicas[1].SplitRefusal = "not the leader"
		}, []string{"note shard 2|due to load|one key has it all"}},
		{"a busy shard that stays whole", func(f *clusterState) {
			for _, s := range []*pb.ShardInfo{f.before.ShardInfos[1], f.now.ShardInfos[1]} {
				s.Replicas[0].SplitReason, s.Replicas[0].SplitKey = "load", []byte{shard.UserKeyspace, 'm'}
			}
		}, []string{"note shard 2|a split would not help|placement explain --shard 2"}},
		{"a busy shard that is about to be split", func(f *clusterState) {
			f.now.ShardInfos[1].Replicas[0].SplitReason, f.now.ShardInfos[1].Replicas[0].SplitKey = "load", []byte{shard.UserKeyspace, 'm'}
		}, nil},
		{"an imbalance", func(f *clusterState) { node(f, 1).Leaders, node(f, 2).Leaders = 30, 20 }, []string{"note cluster|node 1 has 30 leaders, and node 3 has 1|placement rebalances them"}},
		{"an imbalance that stays", func(f *clusterState) { node(f, 1).Shards, f.settings[1].Value = 40, "false" }, []string{"note cluster|node 1 has 40 replicas, and node 2 has 2|placement.rebalance is false"}},
		{"an imbalance of leaders without rebalancing of replicas", func(f *clusterState) { node(f, 1).Leaders, f.settings[1].Value = 40, "false" }, []string{"note cluster|node 1 has 40 leaders|placement rebalances them"}},
		{"leaders at home", func(f *clusterState) { node(f, 1).Leaders, node(f, 1).Shards, f.now.Home = 40, 40, []uint64{1} }, nil},
		{"gathered leaders", func(f *clusterState) { node(f, 1).Leaders, f.now.GatheredOn = 40, 1 }, nil},
		{"a home without nodes", func(f *clusterState) {
			node(f, 1).Locality = "region=eu,zone=a"
			f.settings = append(f.settings, &pb.Setting{Name: "placement.leaders", Value: "zone=a region=ue"})
		}, []string{"note cluster|lists region=ue, but no node has that locality"}},
		{"two nodes", func(f *clusterState) {
			f.now.NodeInfos, f.now.Nodes = f.now.NodeInfos[:2], 2
		}, []string{"note cluster|only two nodes"}},
		{"the most severe first", func(f *clusterState) { f.plaintext = true; pause(f); node(f, 2).Gauges["disk_pressure"] = 100 }, []string{"critical node 2", "warning placement", "note cluster"}},
	} {
		f := healthyState()
		c.change(f)
		found := runChecks(f)
		advice = append(advice, adviceOf(f)...)
		if len(found) != len(c.want) {
			t.Errorf("%s: %+v", c.name, found)
			continue
		}
		for i, x := range found {
			head, parts, _ := strings.Cut(c.want[i], "|")
			if got := string(x.Severity) + " " + x.About; got != head {
				t.Errorf("%s: %q, want %q", c.name, got, head)
			}
			text := x.Summary() + "\n" + x.Doing + "\n" + x.Todo
			for _, w := range strings.Split(parts, "|") {
				if !strings.Contains(text, w) {
					t.Errorf("%s: no %q in %q", c.name, w, text)
				}
			}
		}
		problem := strings.Contains(strings.Join(c.want, " ")+" ", "critical ") || strings.Contains(strings.Join(c.want, " "), "warning ")
		if (CountProblems(found) > 0) != problem {
			t.Errorf("%s: %d problems", c.name, CountProblems(found))
		}
	}
}

func encryptStores(ids ...uint64) func(*clusterState) {
	return func(f *clusterState) {
		for _, id := range ids {
			findNode(f.now, id).StoreKey = "3b14e15987eb1713"
		}
	}
}

func backUpWithoutAKey(f *clusterState) {
	f.now.Backup = &pb.BackupStatus{Backup: &pb.Backup{Owner: "h:1", RestorableUnixNanos: 1, Unencrypted: true}}
}
