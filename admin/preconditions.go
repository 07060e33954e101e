package admin

import (
	"fmt"
	"slices"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/placement"
	"github.com/kiloraft/kiloraft/shard"
)

// Each check returns nil or a shard.InvalidError.

func invalidf(field, format string, args ...any) error {
	return &shard.InvalidError{Field: field, Reason: fmt.Sprintf(format, args...)}
}

// checkChange checks a request to add, remove or move a replica.
func (v *clusterView) checkChange(q *pb.ChangeReplicasRequest) error {
	if q.SourceNode == 0 && q.TargetNode == 0 {
		return invalidf("request", "names no node; the target gets a replica, and the source loses one")
	}
	sh, err := v.shard(q.Shard)
	if err != nil {
		return err
	}
	if q.SourceNode != 0 && q.SourceNode == q.TargetNode {
		return shard.InputTargetNode.Invalidf("is node %d, the same as the source; a replica moves to another node", q.TargetNode)
	}
	source, target := replicaOn(sh, q.SourceNode), replicaOn(sh, q.TargetNode)
	if q.SourceNode != 0 {
		if v.nodes[q.SourceNode] == nil {
			return shard.InputSourceNode.Invalidf("%v", unknownNodeError(q.SourceNode))
		}
		if source == nil {
			return shard.InputSourceNode.Invalidf("node %d has no replica of shard %d; it has replicas on %s", q.SourceNode, q.Shard, replicaNodes(sh))
		}
	}
	if q.TargetNode != 0 {
		if err := v.checkHost(q.TargetNode); err != nil {
			return err
		}
		if err := v.checkSpace(q.TargetNode, sh.Bytes); err != nil {
			return err
		}
		if target != nil {
			return shard.InputTargetNode.Invalidf("node %d already has a replica of shard %d, a %v", q.TargetNode, q.Shard, shard.Role(target.Role))
		}
		if source != nil && shard.Role(source.Role) == shard.Learner {
			return shard.InputSourceNode.Invalidf("node %d has a learner of shard %d, and only voters can be moved; remove the learner with `kiloraft shard remove-replica`", q.SourceNode, q.Shard)
		}
		if err := v.checkSurplus(sh, q.SourceNode); err != nil {
			return err
		}
		return v.checkSilentVoters(sh, q.SourceNode)
	}
	return v.checkRemoval(sh, q.SourceNode)
}

// checkSurplus refuses a new voter that replaces none, if placement would remove one at once.
func (v *clusterView) checkSurplus(sh *pb.ShardInfo, source uint64) error {
	id, limits := sh.Descriptor_.Id, v.limits()
	voters, _, _ := v.remainingVoters(sh, 0)
	wanted := v.votersWantedOn(sh, len(v.nodes))
	if source != 0 || !limits.Exact || v.placement().GetPaused() || voters < wanted {
		return nil
	}
	return invalidf("shard", "%d already has the %d voters that placement.replicas requires, so placement would "+
		"remove an extra one immediately; use `kiloraft shard move`, "+
		"or run `kiloraft placement pause` first", id, voters)
}

// checkSilentVoters refuses a new voter while the shard needs a silent one for its majority.
// Placement would promote no replica then.
func (v *clusterView) checkSilentVoters(sh *pb.ShardInfo, source uint64) error {
	stay, answer, silent := v.remainingVoters(sh, source)
	if answer < stay && answer <= (stay+1)/2 {
		return invalidf("shard", "%d has a voter on node %d, which is unreachable; start that node, or move that replica first", sh.Descriptor_.Id, silent)
	}
	return nil
}

// remainingVoters returns the number of voters without the one on node from, how many of them
// answer, and the node of one that does not.
func (v *clusterView) remainingVoters(sh *pb.ShardInfo, source uint64) (stay, answer int, silent uint64) {
	for _, m := range sh.Descriptor_.Replicas {
		role := shard.Role(m.Role)
		if m.Node == source || role != shard.Voter && role != shard.Incoming {
			continue
		}
		stay++
		if v.reports[m.Node] != nil {
			answer++
		} else {
			silent = m.Node
		}
	}
	return stay, answer, silent
}

// isDrained reports whether a node may be stopped at any moment. No check counts on its vote.
func (v *clusterView) isDrained(id uint64) bool { return v.states[id] == shard.Draining }

// drainedNeeded returns the drained nodes that a shard would need for its majority if it lost its voter on a node.
func (v *clusterView) drainedNeeded(sh *pb.ShardInfo, source uint64) (drained []uint64) {
	stay, answer, _ := v.remainingVoters(sh, source)
	for _, m := range sh.Descriptor_.Replicas {
		role := shard.Role(m.Role)
		votes := role == shard.Voter || role == shard.Incoming
		if votes && m.Node != source && v.isDrained(m.Node) && v.reports[m.Node] != nil {
			drained = append(drained, m.Node)
		}
	}
	if 2*(answer-len(drained)) > stay {
		return nil
	}
	return drained
}

// drainedText says why drained nodes do not count, and how to change that.
func drainedText(ids []uint64) string {
	if len(ids) == 1 {
		return fmt.Sprintf("node %d is drained and may be stopped at any time; first restart that node, "+
			"or run `kiloraft node drain %[1]d --undo`", ids[0])
	}
	return fmt.Sprintf("nodes %s are drained and may be stopped at any time; first restart one of them, "+
		"or run `kiloraft node drain %d --undo`", words.List(ids), ids[0])
}

// checkRemoval checks whether a shard can lose its replica on a node.
func (v *clusterView) checkRemoval(sh *pb.ShardInfo, source uint64) error {
	id := sh.Descriptor_.Id
	removing := fmt.Sprintf("removing the replica on node %d", source)
	if shard.Role(replicaOn(sh, source).Role) == shard.Learner {
		return nil
	}
	stay, live, _ := v.remainingVoters(sh, source)
	drained := v.drainedNeeded(sh, source)
	switch {
	case stay == 0:
		return invalidf(removing, "would leave shard %d without a voter; use `kiloraft shard move` instead", id)
	case 2*live <= stay:
		return invalidf(removing, "would leave shard %d without quorum: it would have %d voters, with only %d reachable", id, stay, live)
	case len(drained) > 0:
		return invalidf(removing, "would put the quorum of shard %d at risk, because %s", id, drainedText(drained))
	case stay < v.votersWantedOn(sh, v.hostsBut(0)) && !v.placement().GetPaused():
		return invalidf(removing, "would leave shard %d with %d voters, and placement would add one immediately; use `kiloraft shard move`, or run `kiloraft placement pause` first", id, stay)
	}
	return nil
}

// checkCancel checks whether an operation on a shard can still be cancelled.
func checkCancel(sh *pb.ShardInfo, op *pb.Operation) error {
	past := func(what string) error {
		return invalidf("operation", "%d has already changed the shard's voters and is about to finish: %s; start another operation to undo it", op.Id, what)
	}
	if target := replicaOn(sh, op.TargetNode); op.TargetNode != 0 && target != nil && shard.Role(target.Role) != shard.Learner {
		return past(fmt.Sprintf("the replica on node %d is a voter", op.TargetNode))
	}
	if source := replicaOn(sh, op.SourceNode); op.SourceNode != 0 && op.TargetNode == 0 && (source == nil || shard.Role(source.Role) == shard.Outgoing) {
		return past(fmt.Sprintf("the replica on node %d no longer votes", op.SourceNode))
	}
	return nil
}

// checkTransfer checks a transfer of leadership. It returns the shard and the target replica,
// which is 0 if that node leads already. Only the first check requires that the target
// answers: afterwards it may be busy taking over.
func (v *clusterView) checkTransfer(q *pb.TransferLeaderRequest, first bool) (*pb.ShardInfo, shard.ReplicaID, error) {
	sh, err := v.shard(q.Shard)
	if err != nil || sh.LeaderNode == q.TargetNode && q.TargetNode != 0 {
		return sh, 0, err
	}
	if state := v.states[q.TargetNode]; state != shard.Serving {
		return nil, 0, shard.InputTargetNode.Invalidf("node %d is %v and cannot become a leader", q.TargetNode, state)
	}
	for _, n := range v.placement().GetNodes() {
		if n.Id == q.TargetNode && n.SlowSeconds > 0 {
			return nil, 0, shard.InputTargetNode.Invalidf("node %d is slow, so leaders are being moved off it; choose another node", q.TargetNode)
		}
	}
	target := replicaOn(sh, q.TargetNode)
	switch {
	case target == nil:
		return nil, 0, shard.InputTargetNode.Invalidf("node %d has no replica of the shard; see `kiloraft shard show`", q.TargetNode)
	case shard.Role(target.Role) != shard.Voter:
		return nil, 0, shard.InputTargetNode.Invalidf("node %d has a replica that does not vote (%v)", q.TargetNode, shard.Role(target.Role))
	case first && v.reports[q.TargetNode] == nil:
		return nil, 0, shard.InputTargetNode.Invalidf("node %d is unreachable; start it, or choose another node", q.TargetNode)
	}
	return sh, shard.ReplicaID(target.Id), nil
}

// checkHost checks whether a target accepts replicas.
func (v *clusterView) checkHost(id uint64) error {
	switch {
	case v.nodes[id] == nil:
		return shard.InputTargetNode.Invalidf("%v", unknownNodeError(id))
	case v.states[id] != shard.Serving:
		return shard.InputTargetNode.Invalidf("node %d is %v and cannot accept replicas", id, v.states[id])
	case v.reports[id] == nil:
		return shard.InputTargetNode.Invalidf("node %d is unreachable; start it, or choose another node", id)
	}
	return nil
}

// hostsBut returns the number of other nodes that accept replicas.
func (v *clusterView) hostsBut(id uint64) (hosts int) {
	for other := range v.nodes {
		if other != id && v.checkHost(other) == nil {
			hosts++
		}
	}
	return hosts
}

// checkSpace checks whether a node's disk has space for a replica of the given size in bytes.
func (v *clusterView) checkSpace(id, size uint64) error {
	n, full := v.reports[id].GetNode(), v.placement().GetFullSpace()
	if full == 0 || !placement.DiskFull(n.GetCapacityBytes(), n.GetAvailableBytes(), size, int(full)) {
		return nil
	}
	return shard.InputTargetNode.Invalidf("node %d has %s and cannot accept replicas; free space on its disk, or choose another node", id,
		placement.FreeSpaceText(n.GetCapacityBytes(), n.GetAvailableBytes()))
}

// checkDrain checks whether another node can take the leaders of a node, and whether the others can
// serve without it: a node is drained to be stopped.
func (v *clusterView) checkDrain(id uint64) error {
	if v.nodes[id] == nil {
		return unknownNodeError(id)
	}
	if v.hostsBut(id) == 0 {
		return invalidf("node", "%d cannot be drained: no other node can take its leaders", id)
	}
	if err := v.checkStop(id); err != nil || !v.metaSilent {
		return err
	}
	return notReadyf("the meta shard did not respond in time, so other nodes may be drained; try again")
}

// checkStop returns an error that names the shards which would lose their majority if a node
// stopped now.
func (v *clusterView) checkStop(id uint64) error {
	lost, silent := v.lostByStop(id)
	if len(lost) == 0 {
		return nil
	}
	why := "there are too few voters on other nodes; start more nodes, and wait until `kiloraft status` is healthy"
	drained := slices.DeleteFunc(slices.Clone(silent), func(n uint64) bool {
		return !v.isDrained(n) || v.reports[n] == nil
	})
	switch {
	case len(drained) > 0:
		why = drainedText(drained)
	case len(silent) == 0 && len(v.shrinking) > 0:
		why = fmt.Sprintf("they are losing their voters on %s; wait until that decommission has ended",
			words.IDs("node", v.shrinking))
	case len(silent) == 0:
	case v.dependsOnUnheard(id):
		why = fmt.Sprintf("shard leaders cannot reach %s; check the network between the nodes",
			words.IDs("node", silent))
	case len(silent) == 1:
		why = fmt.Sprintf("node %d is unreachable; start that node first, or wait until its replicas are replaced",
			silent[0])
	default:
		why = fmt.Sprintf("nodes %s are unreachable; start those nodes first, or wait until their replicas are replaced", words.List(silent))
	}
	return invalidf("node", "%d must not be stopped now: %s would lose quorum, because %s", id, shardsText(lost), why)
}

// lostByStop returns the shards that would lose their majority without a node, and the other nodes that these are missing, sorted.
func (v *clusterView) lostByStop(id uint64) (lost, silent []uint64) {
	for _, sh := range v.shards() {
		if missing, majority := v.votersMissing(sh, id); !majority {
			lost, silent = append(lost, sh.Descriptor_.Id), append(silent, missing...)
		}
	}
	slices.Sort(lost)
	slices.Sort(silent)
	return lost, slices.Compact(silent)
}

// votersMissing returns the nodes other than stopped whose voters of a shard are drained or not connected, and
// whether the shard has a majority without these and the stopped node. A joint configuration needs
// two majorities, and so does a shard that is about to shrink.
func (v *clusterView) votersMissing(sh *pb.ShardInfo, stopped uint64) (missing []uint64, majority bool) {
	var before, after, beforeLeft, afterLeft int
	affected := false
	for _, m := range sh.Descriptor_.Replicas {
		role := shard.Role(m.Role)
		if role == shard.Learner {
			continue
		}
		affected = affected || m.Node == stopped
		left := 0
		if m.Node != stopped && !v.isDrained(m.Node) && v.isConnected(sh, m) {
			left = 1
		} else if m.Node != stopped {
			missing = append(missing, m.Node)
		}
		if role != shard.Incoming {
			before, beforeLeft = before+1, beforeLeft+left
		}
		if role != shard.Outgoing && !slices.Contains(v.shrinking, m.Node) {
			after, afterLeft = after+1, afterLeft+left
		}
	}
	return missing, !affected || 2*beforeLeft > before && 2*afterLeft > after
}

// isConnected reports whether a replica's node answers, and its shard's leader hears it.
func (v *clusterView) isConnected(sh *pb.ShardInfo, m *pb.Replica) bool {
	if leader := leaderReport(sh); leader != nil && leader.Replica != m.Id {
		for _, p := range leader.Progress {
			if p.Replica == m.Id && !p.Active {
				return false
			}
		}
	}
	return v.reports[m.Node] != nil
}

// shardsText names at most ten shards.
func shardsText(ids []uint64) string {
	const shown = 10
	if len(ids) > shown {
		return fmt.Sprintf("%s and %d more", words.IDs("shard", ids[:shown]), len(ids)-shown)
	}
	return words.IDs("shard", ids)
}

// checkDecommission checks whether other nodes can take all voters of a node. Placement removes a voter only from a
// shard that keeps its replication factor.
func (v *clusterView) checkDecommission(id uint64) error {
	if v.nodes[id] == nil {
		return unknownNodeError(id)
	}
	hosts, need := v.hostsBut(id), v.limits().ReplicationFactor
	shards := v.shardsWithVoterOn(id)
	if len(shards) == 0 || hosts >= need {
		return nil
	}
	if hosts == 0 {
		return v.checkShrink(id)
	}
	return invalidf("node", "%d cannot be decommissioned: shard %d needs %d other serving nodes, and there are %d; "+
		"start another node first, or pass --shrink to continue with fewer voters",
		id, shards[0].Descriptor_.Id, need, hosts)
}

// checkShrink checks whether all shards can go on without their voters on a node, even if these are not replaced.
func (v *clusterView) checkShrink(id uint64) error {
	if v.nodes[id] == nil {
		return unknownNodeError(id)
	}
	for _, sh := range v.shardsWithVoterOn(id) {
		refuse := func(format string, args ...any) error {
			return invalidf("node", "%d cannot be decommissioned: shard %d %s",
				id, sh.Descriptor_.Id, fmt.Sprintf(format, args...))
		}
		voters, answering, _ := v.remainingVoters(sh, 0)
		stay, answer, silent := v.remainingVoters(sh, id)
		drained := v.drainedNeeded(sh, id)
		switch {
		case 2*answering <= voters:
			return refuse("has lost quorum, so its voters cannot be changed; start the unreachable nodes, " +
				"or see `kiloraft debug recover --help` if they are permanently lost")
		case stay > 0 && 2*answer <= stay:
			return refuse("would lose quorum, because node %d is unreachable; "+
				"start that node, or decommission it first", silent)
		case len(drained) > 0:
			return refuse("could lose quorum, because %s", drainedText(drained))
		case v.hostsBut(id) == 0:
			return refuse("would lose its last voter on a serving node; start another node first")
		}
	}
	return nil
}

// shardsWithVoterOn returns the shards that have a replica on a node which is no learner.
func (v *clusterView) shardsWithVoterOn(id uint64) (shards []*pb.ShardInfo) {
	for _, sh := range v.shards() {
		if m := replicaOn(sh, id); m != nil && shard.Role(m.Role) != shard.Learner {
			shards = append(shards, sh)
		}
	}
	return shards
}

func unknownNodeError(id uint64) error {
	return invalidf("node", "%d does not exist; see `kiloraft node list`", id)
}

func (v *clusterView) shard(id uint64) (*pb.ShardInfo, error) {
	for _, sh := range v.shards() {
		if sh.Descriptor_.Id == id {
			return sh, nil
		}
	}
	return nil, invalidf("shard", "%d does not exist; see `kiloraft shard list`", id)
}

// replicaOn returns the shard's replica on a node, or nil.
func replicaOn(sh *pb.ShardInfo, node uint64) *pb.Replica {
	i := slices.IndexFunc(sh.Descriptor_.Replicas, func(m *pb.Replica) bool { return m.Node == node })
	if i < 0 {
		return nil
	}
	return sh.Descriptor_.Replicas[i]
}

func replicaNodes(sh *pb.ShardInfo) string {
	var nodes []uint64
	for _, m := range sh.Descriptor_.Replicas {
		nodes = append(nodes, m.Node)
	}
	return "nodes " + words.List(nodes)
}
