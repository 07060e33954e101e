package admin

import (
	"math"
	"slices"
	"strings"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/shard"
)

// faultTolerance returns what may fail now. s has the counts of shards. While one of them cannot serve, nothing may.
func (v *clusterView) faultTolerance(s *pb.StatusResponse) *pb.FaultTolerance {
	if s.Leaderless > 0 || s.ShardsWithoutRevisions > 0 {
		return &pb.FaultTolerance{}
	}
	return v.toleranceOf(v.shards())
}

// toleranceOf returns what may fail now, so that some shards keep their majorities.
func (v *clusterView) toleranceOf(shards []*pb.ShardInfo) *pb.FaultTolerance {
	nodes, localities := math.MaxInt, v.localities()
	for _, sh := range shards {
		nodes = min(nodes, v.spareVotes(sh, ""))
		localities = slices.DeleteFunc(localities, func(lost string) bool { return v.spareVotes(sh, lost) < 0 })
	}
	return &pb.FaultTolerance{Nodes: uint64(max(nodes, 0)), Localities: localities}
}

// localities returns those of the live nodes, and the wider ones that contain them, in order.
func (v *clusterView) localities() (all []string) {
	for _, r := range v.reports {
		tiers := shard.Locality(r.GetNode().GetLocality()).Tiers()
		for i := range tiers {
			all = append(all, strings.Join(tiers[:i+1], ","))
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// spareVotes returns by how many the live and caught-up voters of a shard exceed a majority, without those in the
// locality lost; "": none is lost. A joint configuration needs two majorities. A node that takes no leaders does not
// count: it stops or is drained, or its disk hangs or is full.
func (v *clusterView) spareVotes(sh *pb.ShardInfo, lost string) int {
	leader := leaderReport(sh)
	spare := math.MaxInt
	for _, absent := range [...]shard.Role{shard.Incoming, shard.Outgoing} {
		voters, votes := 0, 0
		for _, m := range sh.Descriptor_.Replicas {
			if role := shard.Role(m.Role); role == shard.Learner || role == absent {
				continue
			}
			voters++
			r := v.reports[m.Node]
			stays := r != nil && !r.Stopping && !v.isDrained(m.Node)
			if stays && isCaughtUp(leader, m) && !isWithin(r.Node.GetLocality(), lost) {
				votes++
			}
		}
		spare = min(spare, votes-(voters/2+1))
	}
	return spare
}

// isWithin reports whether a locality is outer, or a part of it.
func isWithin(locality, outer string) bool {
	rest, found := strings.CutPrefix(locality, outer)
	return found && outer != "" && (rest == "" || rest[0] == ',')
}
