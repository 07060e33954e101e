package admin

import (
	"fmt"
	"slices"
	"time"

	"github.com/kiloraft/kiloraft/api/describe"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/placement"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// status summarizes the view: counts, and problems in words.
func (v *clusterView) status() *pb.StatusResponse {
	s := &pb.StatusResponse{ClusterId: v.cluster[:], NodeInfos: v.nodeInfos(), Nodes: uint64(len(v.nodes))}
	for id := range v.reports {
		if v.nodes[id] != nil { // a decommissioned node may still be running
			s.NodesLive++
		}
	}
	incomplete := v.metaSilent && s.NodesLive < s.Nodes
	s.Replicas = uint64(v.limits().ReplicationFactor)
	v.count(s, incomplete)
	s.Home, s.GatheredOn = v.placement().GetHome(), v.placement().GetGatheredOn()
	s.MayFail, s.PinTolerances = v.faultTolerance(s), v.pinTolerances()
	if incomplete {
		s.Problems = append(s.Problems,
			"the meta shard has no leader, so this report omits shards whose nodes are all unreachable")
	}
	if incomplete && 2*s.NodesLive <= s.Nodes {
		s.Problems = append(s.Problems, fmt.Sprintf("this report comes from node %d; if the unreachable nodes are running, it is partitioned from them and they may still be available: query one of them", v.self))
	}
	if s.Joining = v.joining; len(s.Joining) > 0 {
		s.Problems = append(s.Problems, joiningText(s.Joining))
	}
	s.Problems = append(s.Problems, describe.LostLocalities(s.NodeInfos)...)
	different := differingReplicas(v.shards())
	s.Problems = append(s.Problems, different...)
	for _, n := range s.NodeInfos {
		s.Problems = append(s.Problems, nodeProblems(n, s.NodeInfos, v.placement())...)
	}
	diskProblems, badDisk := diskProblems(s.NodeInfos)
	s.Problems = append(s.Problems, diskProblems...)
	s.Problems = append(s.Problems, v.shardProblems(s)...)
	s.Problems = append(s.Problems, v.pinProblems()...)
	if text, lasted := describe.Overload(s.NodeInfos); text != "" {
		s.Problems = append(s.Problems,
			fmt.Sprintf("%s (for %s); run `kiloraft doctor` to find the caller", text, words.Duration(lasted)))
	}
	if s.InitialShards = v.placement().GetInitialShards(); s.InitialShards > 0 {
		s.Problems = append(s.Problems, v.initialShardsText(s))
	}
	if n := s.ShardsWithOldParts; n > 0 {
		s.Problems = append(s.Problems, shardsHave(n)+" keys blocked by an unresolved transaction; see `kiloraft doctor`")
	}
	s.Healthy = len(s.Joining) == 0 && len(different) == 0 && !badDisk && s.ShardsWithOldParts == 0 && s.Nodes > 0 && s.NodesLive == s.Nodes && s.UnderReplicated == 0 && s.Leaderless == 0 &&
		s.ShardsWithoutRevisions == 0 && !slices.ContainsFunc(s.NodeInfos, describe.IsCatchingUp)
	if s.Healthy && v.placement().GetPaused() {
		s.Problems = append(s.Problems, "placement is paused: no automatic splits or merges, no replacement of dead nodes, no new voters, no rebalancing; run `kiloraft placement resume`")
	}
	return s
}

// shardProblems describes shards without a leader or with too few voters.
func (v *clusterView) shardProblems(s *pb.StatusResponse) (problems []string) {
	if s.Leaderless > 0 {
		problems = append(problems, fmt.Sprintf("%s no leader and cannot serve requests; a leader will be elected once a quorum of replicas is reachable", shardsHave(s.Leaderless)))
	}
	if s.ShardsWithoutRevisions > 0 {
		problems = append(problems, v.withoutRevisionsText(s))
	}
	if n := s.UnderReplicated - s.Leaderless; n > 0 {
		doing := "run `kiloraft doctor` to see why"
		if v.placement().GetPaused() {
			doing = "none are added while placement is paused; run `kiloraft placement resume`"
		} else if slices.ContainsFunc(v.shards(), v.isGainingVoter) {
			doing = "replicas are being added or are catching up"
		} else if s.NodesLive < s.Nodes {
			return problems // the unreachable nodes are listed, and s has the count
		}
		problems = append(problems, fmt.Sprintf("%s fewer than %d caught-up voters; %s", shardsHave(n), v.wantedVoters(), doing))
	}
	return problems
}

// isGainingVoter reports whether a shard with too few voters has a replica that is on its way to being one.
func (v *clusterView) isGainingVoter(sh *pb.ShardInfo) bool {
	leader := leaderReport(sh)
	onItsWay := func(m *pb.Replica) bool {
		counts := shard.Role(m.Role) == shard.Voter && isCaughtUp(leader, m)
		follows := slices.ContainsFunc(leader.GetProgress(), func(p *pb.MemberProgress) bool {
			return p.Replica == m.Id && (p.Active || p.Snapshot)
		})
		node := v.reports[m.Node].GetNode()
		return !counts && follows && node != nil && node.Gauges["disk_pressure"] < 100 && v.mayVote(m.Node)
	}
	return caughtUpVoters(sh) < v.wantedVotersOf(sh) && slices.ContainsFunc(sh.Descriptor_.Replicas, onItsWay)
}

// withoutRevisionsText describes the shards whose leaders get no revisions.
func (v *clusterView) withoutRevisionsText(s *pb.StatusResponse) string {
	var nodes []uint64
	for _, n := range s.NodeInfos {
		if v.reports[n.Id].GetNoRevisions() {
			nodes = append(nodes, n.Id)
		}
	}
	return fmt.Sprintf("the meta shard is unreachable from %s, so %s a leader that cannot get revisions or serve "+
		"requests; check that the meta shard has a leader, and check the network between the nodes",
		words.IDs("node", nodes), shardsHave(s.ShardsWithoutRevisions))
}

// initialShardsText says how far a new cluster is with the shards that it was asked for.
func (v *clusterView) initialShardsText(s *pb.StatusResponse) string {
	text := fmt.Sprintf("the keyspace is being split into %d shards (%d so far)", s.InitialShards, s.Shards-1)
	if v.placement().GetPaused() {
		text += "; none are created while placement is paused; run `kiloraft placement resume`"
	}
	return text
}

// shardsHave returns "1 shard has" or "2 shards have".
func shardsHave(n uint64) string {
	if n == 1 {
		return "1 shard has"
	}
	return fmt.Sprintf("%d shards have", n)
}

// wantedVoters returns the number of caught-up voters that every shard can have now.
func (v *clusterView) wantedVoters() int {
	live := 0
	for id := range v.reports {
		if v.mayVote(id) {
			live++
		}
	}
	return min(v.limits().ReplicationFactor, live)
}

// wantedMetaVoters is wantedVoters for the meta shard, which usually has five voters on five or more nodes.
func (v *clusterView) wantedMetaVoters(meta *pb.ShardInfo) int {
	serve := 0
	for id := range v.reports {
		if v.mayVote(id) && v.states[id] == shard.Serving {
			serve++
		}
	}
	return max(v.wantedVoters(), v.votersWantedOn(meta, serve))
}

// wantedVotersOf returns wantedVoters or wantedMetaVoters, or fewer if a pin has lowered the replication factor.
func (v *clusterView) wantedVotersOf(sh *pb.ShardInfo) int {
	if sh.Descriptor_.Id == uint64(shard.MetaID) {
		return v.wantedMetaVoters(sh)
	}
	return min(v.wantedVoters(), v.factorOf(sh))
}

// votersWithAllNodes is wantedVoters as it would be if the unreachable nodes returned.
func (v *clusterView) votersWithAllNodes() int {
	nodes := 0
	for id := range v.nodes {
		if v.mayVote(id) {
			nodes++
		}
	}
	return min(v.limits().ReplicationFactor, nodes)
}

// count adds the totals of all shards to s. The meta shard exists even if no node reports it, and if it does not answer
// (metaSilent) it has no leader, whatever a node reports.
func (v *clusterView) count(s *pb.StatusResponse, metaSilent bool) {
	target := v.votersWithAllNodes()
	shards := v.shards()
	if !slices.ContainsFunc(shards, func(sh *pb.ShardInfo) bool { return sh.Descriptor_.Id == uint64(shard.MetaID) }) {
		shards = append(shards, &pb.ShardInfo{Descriptor_: &pb.Descriptor{Id: uint64(shard.MetaID)}})
	}
	for _, sh := range shards {
		s.Shards++
		s.Keys += sh.Keys
		s.Bytes += sh.Bytes
		s.Revision = max(s.Revision, sh.Revision)
		if leaderReport(sh).GetOldParts() != nil {
			s.ShardsWithOldParts++
		}
		isMeta := sh.Descriptor_.Id == uint64(shard.MetaID)
		voters := caughtUpVoters(sh)
		leaderless := sh.LeaderNode == 0 || (isMeta && metaSilent)
		if !leaderless && v.reports[sh.LeaderNode].GetNoRevisions() {
			s.ShardsWithoutRevisions++
		}
		if leaderless {
			s.Leaderless++
		}
		underReplicated := leaderless || voters < v.wantedVotersOf(sh)
		if underReplicated {
			s.UnderReplicated++
		}
		if underReplicated || voters < min(target, v.factorOf(sh)) {
			s.ShardsLackingVoters++
		}
	}
}

// nodeProblems describes a node that does not answer, is draining or is being decommissioned.
func nodeProblems(n *pb.NodeInfo, all []*pb.NodeInfo, p *pb.PlacementReport) (problems []string) {
	var driven *pb.PlacementNode
	for _, known := range p.GetNodes() {
		if known.Id == n.Id {
			driven = known
		}
	}
	if !n.Live {
		text := "is unreachable; restart it"
		if driven != nil && !driven.Live {
			text = silentText(driven, p)
		}
		problems = append(problems, fmt.Sprintf("node %d (%s) %s%s", n.Id, describe.AddressAndName(n.Address, n.Name),
			text, describe.LoneArea(all, n.Id)))
	}
	if n.Live && n.SlowSeconds > 0 {
		problems = append(problems, fmt.Sprintf("node %d has been responding slowly to other nodes for %s; its leaders are moving to faster nodes", n.Id, seconds(float64(n.SlowSeconds))))
	}
	if describe.IsCatchingUp(n) {
		problems = append(problems,
			fmt.Sprintf("node %d is catching up; do not stop another node until it is ready", n.Id))
	}
	if n.Gauges["set_aside_copies"] > 0 {
		problems = append(problems, fmt.Sprintf("node %d has kept copies of erased replicas in its set-aside "+
			"directory; see `kiloraft doctor`", n.Id))
	}
	switch n.State {
	case shard.Draining.String():
		problems = append(problems, fmt.Sprintf("node %d is draining: it takes no leaders until you restart it or run `kiloraft node drain %d --undo`", n.Id, n.Id))
	case shard.Decommissioning.String():
		text := fmt.Sprintf("node %d is being decommissioned", n.Id)
		if driven != nil && driven.State == n.State {
			text += fmt.Sprintf(": %s left on it", words.PlainPlural(driven.Replicas, "replica"))
		}
		problems = append(problems, text)
	}
	return problems
}

// silentText says how long a node has been silent, and what happens to its replicas.
func silentText(n *pb.PlacementNode, p *pb.PlacementReport) string {
	return fmt.Sprintf("has been unreachable for %s: %s", seconds(n.SilentSeconds), outlook(n, p))
}

// outlook says what happens to the replicas of a silent node. It offers no decommission, which cannot be undone: most
// silent nodes return.
func outlook(n *pb.PlacementNode, p *pb.PlacementReport) string {
	left := p.DeadAfterSeconds - n.SilentSeconds
	if n.Dead { // early, if its store was replaced
		left = 0
	}
	switch {
	case n.Replicas == 0 && left > 0:
		return "it has no replicas, so nothing is missing"
	case n.Replicas == 0:
		return "it has no replicas, and stays in the cluster until it is decommissioned"
	case n.WithoutQuorum > 0:
		return outlookWithoutQuorum(n, p, left)
	case p.Paused:
		return fmt.Sprintf("its %s will not be replaced, because placement is paused; run `kiloraft placement resume`", words.PlainPlural(n.Replicas, "replica"))
	case p.DeadAfterSeconds == 0:
		return fmt.Sprintf("it has %s", words.PlainPlural(n.Replicas, "replica"))
	case n.Unplaceable == n.Replicas:
		when := "now"
		if left > 0 {
			when = "in " + seconds(left)
		}
		return fmt.Sprintf("its %s would be replaced %s, but no other node can take them: "+
			"restart node %d, or start another node", words.PlainPlural(n.Replicas, "replica"), when, n.Id)
	case left > 0 && n.Unplaceable > 0:
		return fmt.Sprintf("no other node can take %d of its %s: restart node %d, or start another node where "+
			"their shards may be placed; the others will be replaced in %s unless it returns",
			n.Unplaceable, words.PlainPlural(n.Replicas, "replica"), n.Id, seconds(left))
	case left > 0:
		return fmt.Sprintf("its %s will be replaced in %s unless it returns", words.PlainPlural(n.Replicas, "replica"), seconds(left))
	case n.Waiting != "":
		return fmt.Sprintf("it has %s left, and a repair is blocked: %s", words.PlainPlural(n.Replicas, "replica"),
			n.Waiting)
	}
	return fmt.Sprintf("its replicas are being replaced, %d left", n.Replicas)
}

// outlookWithoutQuorum is outlook for a node some of whose shards have lost quorum. It is dead in left seconds.
func outlookWithoutQuorum(n *pb.PlacementNode, p *pb.PlacementReport, left float64) string {
	which, shards := fmt.Sprintf("%d of its", n.WithoutQuorum), words.IDs("shard", n.ShardsWithoutQuorum)
	if n.WithoutQuorum == n.Replicas {
		which = "its"
	}
	if named := uint64(len(n.ShardsWithoutQuorum)); n.WithoutQuorum > named {
		shards += fmt.Sprintf(" and %d more", n.WithoutQuorum-named)
	}
	text := fmt.Sprintf("%s %s cannot be replaced until quorum is restored for %s",
		which, words.PlainPlural(n.Replicas, "replica"), shards)
	switch {
	case n.WithoutQuorum == n.Replicas || p.DeadAfterSeconds == 0:
		return text
	case p.Paused:
		return text + "; the others will not be replaced while placement is paused"
	case n.Unplaceable > 0:
		return text + fmt.Sprintf("; no other node can take %d of its replicas", n.Unplaceable)
	case left > 0:
		return text + fmt.Sprintf("; the others will be replaced in %s unless it returns", seconds(left))
	}
	return text + "; the others are due to be replaced"
}

func seconds(s float64) string {
	return (time.Duration(max(s, 0)) * time.Second).String()
}

// differingReplicas describes the replicas whose data differs from that of others.
func differingReplicas(shards []*pb.ShardInfo) (problems []string) {
	for _, sh := range shards {
		for _, r := range sh.Replicas {
			if what, todo := describe.Difference(sh, r); what != "" {
				problems = append(problems, fmt.Sprintf("shard %d: %s; %s", sh.Descriptor_.Id, what, todo))
			}
		}
	}
	return problems
}

// diskProblems describes disks that hang, are low on space or are full. unhealthy reports whether one
// hangs, or is full, so that writes are refused.
func diskProblems(nodes []*pb.NodeInfo) (problems []string, unhealthy bool) {
	for _, n := range nodes {
		if stall := n.GetGauges()["disk_stall_seconds"]; n.Live && stall > 0 {
			unhealthy = true
			problems = append(problems, fmt.Sprintf("the disk of node %d has been hanging for %s: the node is transferring leadership, and will exit if the hang lasts %v; check the disk",
				n.Id, seconds(stall), storage.DiskStallMax))
		}
		pressure := n.GetGauges()["disk_pressure"]
		if !n.Live || pressure <= 0 {
			continue
		}
		effect := "old versions are compacted sooner"
		if pressure >= 100 {
			unhealthy, effect = true, "shards that need this disk for quorum reject new keys until space is freed"
		}
		problems = append(problems,
			fmt.Sprintf("node %d has only %s: %s; run `kiloraft doctor` to see what is using the space",
				n.Id, placement.FreeSpaceText(n.CapacityBytes, n.AvailableBytes), effect))
	}
	return problems, unhealthy
}
