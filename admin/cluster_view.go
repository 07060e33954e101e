package admin

import (
	"bytes"
	"cmp"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/kiloraft/kiloraft/api"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/meta/pins"
	"github.com/kiloraft/kiloraft/node"
	"github.com/kiloraft/kiloraft/placement"
	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
)

// caughtUpEntries is how many entries a voter may be behind the leader's commit index and still
// count as caught up. Under load followers always lag a little.
const caughtUpEntries = 512

// clusterView is the state of the cluster, as its nodes reported it at about the same time.
type clusterView struct {
	cluster shard.ClusterID
	self    shard.NodeID // whose view it is
	// nodes has all nodes of the cluster, whether they answer or not
	nodes map[uint64]*pb.NodeAddress
	// states has the states of the nodes whose records were read
	states map[uint64]shard.NodeState
	// recordedLocalities has the localities in those records, or in this node's copy of them
	recordedLocalities map[uint64]shard.Locality
	// removed has the nodes whose records say that they were decommissioned
	removed []shard.NodeID
	// shrinking has the nodes that are being decommissioned, and for which shards may shrink
	shrinking []uint64
	// drains has the operation of each node that is drained. A later drain has a higher one.
	drains map[uint64]uint64
	// roster has the members of `kiloraft etcd`, or is nil
	roster catalog.Roster
	// joining has the addresses of nodes that are on their way into the cluster; see findJoining
	joining []string
	// reports has the reports of the nodes that answered
	reports map[uint64]*pb.NodeReportResponse
	// directory has the meta shard's descriptors; empty if the reports have all shards
	directory []*pb.Descriptor
	// metaSilent: the meta shard did not answer, so shards whose nodes are all silent are missing
	metaSilent bool
	merged     []*pb.ShardInfo // what shards returns, once the view is complete
	pins       *pins.Set       // caches reportedPins
}

// shards returns all shards in key order. The caller must not modify the slice.
func (v *clusterView) shards() []*pb.ShardInfo {
	if v.merged != nil {
		return v.merged
	}
	return v.merge()
}

// shardsByID returns all shards by ID.
func (v *clusterView) shardsByID() map[uint64]*pb.ShardInfo {
	shards := v.shards()
	byID := make(map[uint64]*pb.ShardInfo, len(shards))
	for _, sh := range shards {
		byID[sh.Descriptor_.Id] = sh
	}
	return byID
}

// merge merges the reports and the directory into one record per shard, in key order.
func (v *clusterView) merge() []*pb.ShardInfo {
	byID := make(map[uint64]*pb.ShardInfo)
	infoOf := func(d *pb.Descriptor) *pb.ShardInfo {
		s := byID[d.Id]
		if s == nil {
			s = &pb.ShardInfo{Descriptor_: d}
			byID[d.Id] = s
		}
		if !newer(s.Descriptor_.Epoch, d.Epoch) { // at the same epoch a report has more than the directory
			s.Descriptor_ = d
		}
		return s
	}
	for _, d := range v.directory {
		infoOf(d)
	}
	for _, node := range slices.Sorted(maps.Keys(v.reports)) {
		for _, r := range v.reports[node].Replicas {
			if r.Descriptor_ == nil {
				continue
			}
			s := infoOf(r.Descriptor_)
			s.Replicas = append(s.Replicas, r)
			if s.LeaderNode == 0 { // the leader's own numbers count
				s.Keys, s.Bytes = max(s.Keys, r.Keys), max(s.Bytes, r.Bytes)
			}
			s.Revision = max(s.Revision, r.Revision)
			if r.Leading && r.Term > s.Term {
				s.Term, s.LeaderNode, s.Lease, s.Keys, s.Bytes = r.Term, r.Node, r.Lease, r.Keys, r.Bytes
				s.Restoring = r.Restoring
			}
		}
	}
	out := slices.Collect(maps.Values(byID))
	slices.SortFunc(out, func(a, b *pb.ShardInfo) int {
		if order := bytes.Compare(a.Descriptor_.Start, b.Descriptor_.Start); order != 0 {
			return order // cmp.Or would read the epochs for each comparison, which misses the CPU's cache
		}
		return cmp.Or(cmp.Compare(b.Descriptor_.Epoch.GetVersion(), a.Descriptor_.Epoch.GetVersion()), cmp.Compare(a.Descriptor_.Id, b.Descriptor_.Id))
	})
	return withoutAbsorbed(out)
}

// withoutAbsorbed removes the shards that have ended in a merge, and are still in the directory or on a node.
func withoutAbsorbed(shards []*pb.ShardInfo) []*pb.ShardInfo {
	absorbed := make(map[*pb.ShardInfo]bool)
	for _, sh := range placement.Absorbed(shards, func(sh *pb.ShardInfo) *shard.Descriptor {
		return &shard.Descriptor{ID: shard.ID(sh.Descriptor_.Id), Span: spanOf(sh), Epoch: api.ToEpoch(sh.Descriptor_.Epoch)}
	}, (*shard.Descriptor).Absorbed) {
		absorbed[sh] = true
	}
	return slices.DeleteFunc(shards, func(sh *pb.ShardInfo) bool { return absorbed[sh] })
}

// covers reports whether the reports have all shards that the query asks for: no other replica can lead them,
// and together they have all the keys.
func (v *clusterView) covers(query *node.ReportQuery) bool {
	shards := v.shards()
	switch {
	case slices.ContainsFunc(shards, func(sh *pb.ShardInfo) bool { return !sh.Lease }):
		return false
	case len(query.Key) > 0:
		return len(shards) == 1
	case len(query.Shards) > 0:
		return len(shards) == len(query.Shards)
	}
	next := shard.SystemSpan().Start
	for _, sh := range shards {
		if !bytes.Equal(sh.Descriptor_.Start, next) {
			return false
		}
		next = sh.Descriptor_.End
	}
	return bytes.Equal(next, shard.UserSpan().End)
}

// hasGap reports whether there are keys that none of the shards has. They are in key order.
func hasGap(shards []*pb.ShardInfo) bool {
	covered := shard.SystemSpan().Start // all keys before it are
	for _, sh := range shards {
		if bytes.Compare(sh.Descriptor_.Start, covered) > 0 {
			return true
		}
		if bytes.Compare(sh.Descriptor_.End, covered) > 0 {
			covered = sh.Descriptor_.End
		}
	}
	return bytes.Compare(covered, shard.UserSpan().End) < 0
}

func spanOf(sh *pb.ShardInfo) shard.Span {
	return shard.Span{Start: sh.Descriptor_.Start, End: sh.Descriptor_.End}
}

func newer(a, b *pb.Epoch) bool {
	ea := shard.Epoch{Version: a.GetVersion(), ConfVersion: a.GetConfVersion()}
	return ea.Newer(shard.Epoch{Version: b.GetVersion(), ConfVersion: b.GetConfVersion()})
}

// caughtUpVoters returns the number of voters that answer the shard's leader and have nearly all
// of its log, the leader included.
func caughtUpVoters(s *pb.ShardInfo) (n int) {
	leader := leaderReport(s)
	for _, m := range s.Descriptor_.Replicas {
		if shard.Role(m.Role) == shard.Voter && isCaughtUp(leader, m) {
			n++
		}
	}
	return n
}

// isCaughtUp reports whether a member is the leader, or answers it and has nearly all of its log. leader may be nil.
func isCaughtUp(leader *pb.ReplicaInfo, m *pb.Replica) bool {
	follows := func(p *pb.MemberProgress) bool {
		return p.Replica == m.Id && p.Active && !p.Snapshot && p.Match+caughtUpEntries >= leader.Commit
	}
	return leader != nil && (m.Id == leader.Replica || slices.ContainsFunc(leader.Progress, follows))
}

// leaderReport returns the report of the shard's leader, or nil.
func leaderReport(sh *pb.ShardInfo) *pb.ReplicaInfo {
	for _, r := range sh.Replicas {
		if r.Leading && r.Term == sh.Term && r.Node == sh.LeaderNode {
			return r
		}
	}
	return nil
}

// nodeInfos returns all known nodes in order of ID.
func (v *clusterView) nodeInfos() []*pb.NodeInfo {
	var out []*pb.NodeInfo
	for _, id := range slices.Sorted(maps.Keys(v.nodes)) {
		known := v.nodes[id]
		info := &pb.NodeInfo{Id: id, Address: known.Address, HttpAddress: known.HttpAddress,
			Locality: string(v.recordedLocalities[id])}
		if r := v.reports[id]; r != nil {
			info = r.Node
		}
		if member := v.roster.Find(shard.NodeID(id)); member != nil {
			info.Name = strings.ToValidUTF8(member.Name, "?")
		}
		if state, read := v.states[id]; read {
			info.State = state.String()
		}
		for _, n := range v.placement().GetNodes() {
			switch {
			case n.Id != id:
			case info.Live:
				info.SlowSeconds = uint64(math.Ceil(n.SlowSeconds))
			default:
				info.SilentSeconds, info.Dead = uint64(n.SilentSeconds), n.Dead
				if !n.Live {
					info.Outlook = outlook(n, v.placement())
				}
			}
		}
		out = append(out, info)
	}
	return out
}

// addNodeRecord adds a node's record. It removes a decommissioned node from the view.
func (v *clusterView) addNodeRecord(n *router.NodeRecord) {
	id := uint64(n.ID)
	if n.State == shard.Removed {
		v.removed = append(v.removed, n.ID)
		delete(v.nodes, id)
		delete(v.reports, id) // it may still be running
		return
	}
	if n.Shrink {
		v.shrinking = append(v.shrinking, id)
	}
	if n.State == shard.Draining {
		if v.drains == nil {
			v.drains = map[uint64]uint64{}
		}
		v.drains[id] = n.Operation
	}
	if v.recordedLocalities == nil {
		v.recordedLocalities = map[uint64]shard.Locality{}
	}
	v.states[id], v.recordedLocalities[id] = n.State, n.Locality
	v.nodes[id] = &pb.NodeAddress{NodeId: id, Address: n.Address, HttpAddress: n.HTTPAddress}
}

// notAsked returns the nodes that have not answered, and that were not asked at the address in their record.
func (v *clusterView) notAsked(asked map[uint64]*pb.NodeAddress) map[uint64]*pb.NodeAddress {
	rest := maps.Clone(v.nodes)
	maps.DeleteFunc(rest, func(id uint64, n *pb.NodeAddress) bool {
		return v.reports[id] != nil || asked[id].GetAddress() == n.Address
	})
	return rest
}

// placement returns the report of the placement driver, or nil. If two nodes report one, that of
// the later term counts.
func (v *clusterView) placement() (p *pb.PlacementReport) {
	for _, r := range v.reports {
		if r.Placement != nil && (p == nil || r.Placement.Term > p.Term) {
			p = r.Placement
		}
	}
	return p
}

// replicasSetting returns the value of placement.replicas that placement follows; 0: it has none. Without placement
// it returns the highest on any node, because one that has just started has not read the setting.
func (v *clusterView) replicasSetting() (setting int) {
	driver := v.placement()
	for _, r := range v.reports {
		if driver == nil || r.Placement == driver {
			setting = max(setting, int(r.ReplicasSetting))
		}
	}
	return setting
}

// mayVote reports whether a node belongs to the cluster, and is no learner that has yet to be promoted.
func (v *clusterView) mayVote(id uint64) bool {
	m := v.roster.Find(shard.NodeID(id))
	return v.nodes[id] != nil && (m == nil || m.Role != catalog.Learning)
}
