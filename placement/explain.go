package placement

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/shard"
)

// Explain returns what is being done about what the shard needs, or why nothing is; "" if it
// needs nothing. The texts continue a line that names the shard.
func (p *Plan) Explain(s *Shard) string {
	d := &s.Descriptor
	need := p.voterNeed(s)
	switch {
	case s.Pair != nil && s.Pair.isMerging():
		return p.ExplainPair(s.Pair)
	case s.Leader == 0:
		return "no leader is known: a quorum of " + itsVoters(voters(d)) + " must be reachable before anything can change"
	case !p.isLive(s.Leader):
		return fmt.Sprintf("its leader is on node %d, which %s", s.Leader, p.silenceText(s.Leader))
	case s.InFlight != nil:
		return "in progress: " + s.InFlight.Describe()
	case d.IsJoint():
		return "leaving its joint configuration"
	case d.Merge.Phase != shard.NoMerge:
		return fmt.Sprintf("waiting until the leader of shard %d has ended the merge with shard %d", d.Merge.ID.Left, d.Merge.Right)
	case s.Relocation != nil:
		return p.explainRelocation(s)
	case p.spaceLack(s).waiting:
		return p.spaceLackText(s)
	}
	if n := p.node(s.Leader); n != nil && n.state != shard.Serving {
		if target, _ := p.transferTarget(s, nil); target == nil {
			return fmt.Sprintf("its leader cannot leave node %d, which is %v: no voter on another serving node has caught up", n.id, n.state)
		}
	}
	if text := p.explainNeed(s, &need); text != "" {
		return text
	}
	if r, ok := s.outvoted(); ok {
		return fmt.Sprintf("the replica on node %d has corrupt data; it is replaced while placement is not paused, "+
			"most voters are sound, and a node can take a new one", r.Node)
	}
	for _, r := range d.Replicas {
		if r.Role == shard.Learner {
			text := fmt.Sprintf("the learner on node %d is not needed", r.Node)
			if p.paused && !p.mustReplace(r.Node) && !p.Excludes(s, r.Node) {
				return text + ", but stays while placement is paused"
			}
			return text + " and will be removed"
		}
	}
	if p.spaceLack(s).needsSplit() {
		return p.spaceLackText(s)
	}
	return p.explainPin(s)
}

func (p *Plan) explainRelocation(s *Shard) string {
	d, r := &s.Descriptor, s.Relocation
	text := ""
	switch {
	case r.Source == 0 && r.Target == 0:
		text = fmt.Sprintf("transferring leadership to node %d", r.Leader)
	case r.Source == 0:
		text = fmt.Sprintf("adding a replica on node %d", r.Target)
	case r.Target == 0:
		text = fmt.Sprintf("removing the replica on node %d", r.Source)
	default:
		text = fmt.Sprintf("moving a replica from node %d to node %d", r.Source, r.Target)
	}
	if r.Reason != "" {
		text += " " + r.Reason
	}
	if m, ok := d.ReplicaOn(r.Target); ok && m.Role == shard.Learner && !s.caughtUp(m.ID) {
		return text + ": " + s.lagText(m)
	}
	if r.Target != 0 && !p.isLive(r.Target) {
		return text + fmt.Sprintf(": node %d %s", r.Target, p.silenceText(r.Target))
	}
	if p.IsQueued(s) {
		return text + fmt.Sprintf(": queued, because node %d is receiving %s already (setting placement.moves_max)", r.Target, words.PlainPlural(p.node(r.Target).learners, "replica"))
	}
	if silent, waits := p.relocationWaits(s); waits && r.Target != 0 {
		return text + ": " + p.blockedText(silent)
	}
	if s.Leader == r.Source && voterCount(d) > 1 {
		return text + ": its leader moves to another voter first"
	}
	return text
}

// explainNeed returns why the shard does not have the voters that it needs, or "".
func (p *Plan) explainNeed(s *Shard, need *voterNeed) string {
	d := &s.Descriptor
	if need.none() && p.hasSurplus(need) {
		return p.explainSurplus(s, need)
	}
	if need.none() {
		return p.explainMissing(s, need)
	}
	var lags []string
	for _, r := range d.Replicas {
		if r.Role == shard.Learner && p.isCandidate(r.Node) && !s.caughtUp(r.ID) {
			lags = append(lags, s.lagText(r))
		}
	}
	silent, blocked := p.blockedBySilentVoter(s, need.missing, need.demoted)
	text := fmt.Sprintf("has %d of %d voters", need.kept, need.wanted)
	switch {
	case need.missing == 0:
		text = "removing " + itsVoters(need.demoted)
	case len(need.demoted) > 0:
		text = "replacing " + itsVoters(need.demoted)
	}
	switch {
	case p.paused && !p.hasLeavingNode(d):
		return text + ": placement is paused"
	case need.awaited != nil:
		return text + ": " + p.awaitedText(need.awaited)
	case len(lags) > 0:
		return text + ": " + strings.Join(lags, "; ")
	case p.lacksDiskSpace(s, need) && slices.ContainsFunc(p.nodes, func(n nodeStats) bool { return p.mayTake(&n, s) }):
		return text + fmt.Sprintf(": only nodes nearer to its other voters are left, and their disks would be over "+
			"%d %% full; start a node in the lost locality, or raise the setting placement.low_space", p.stopgapSpace())
	case p.lacksDiskSpace(s, need) && p.candidatesFor(s) < p.candidates:
		return text + ": no other node in its pinned locality has enough disk space (setting placement.full_space); " +
			"free some, or start another node there"
	case p.lacksDiskSpace(s, need):
		return text + ": no other serving node has enough disk space (setting placement.full_space); free some, or start another node"
	case need.missing > len(p.usableLearners(s, need)) && p.allocateTarget(s, need, true) == nil:
		return text + ": waiting for learners of other shards to catch up"
	case blocked:
		return text + ": " + p.blockedText(silent)
	case p.awaitingNodes:
		return text + ": waiting a moment for more nodes to join"
	}
	return text
}

// explainMissing returns why a shard with too few live voters gets no others now, or "".
func (p *Plan) explainMissing(s *Shard, need *voterNeed) string {
	var replaced, silent []shard.Replica
	for _, r := range s.Descriptor.Replicas {
		switch {
		case !isVoter(r):
		case p.mustReplace(r.Node):
			replaced = append(replaced, r)
		case !p.isLive(r.Node):
			silent = append(silent, r)
		}
	}
	startNode := cmp.Or(p.whyNoNodeInside(s), "no other node can take a replica; start another node")
	switch {
	case len(replaced) > 0:
		return "cannot replace " + itsVoters(replaced) + ": " + startNode
	case len(silent) > 0 && p.paused:
		return "cannot reach " + nodesText(silent) + "; placement is paused and does not replace " + itsVoters(silent)
	case len(silent) > 0:
		var nodes []string
		for _, r := range silent {
			nodes = append(nodes, fmt.Sprintf("node %d %s", r.Node, p.silenceText(r.Node)))
		}
		return "waiting: " + strings.Join(nodes, "; ")
	case need.kept < need.wanted:
		return fmt.Sprintf("has %d of %d voters: %s", need.kept, need.wanted, startNode)
	}
	return ""
}

// blockedText returns which voter a joint change waits for.
func (p *Plan) blockedText(silent shard.Replica) string {
	return fmt.Sprintf("waiting for the voter on node %d, which %s", silent.Node, p.silenceText(silent.Node))
}

// silenceText returns text like "has been unreachable for 12s and will be declared dead after 5m", to
// follow the node's name.
func (p *Plan) silenceText(id shard.NodeID) string {
	n := p.node(id)
	switch {
	case n == nil || !n.dead && n.silence == 0:
		return "is unreachable"
	case n.dead:
		return "is dead"
	case p.deadAfter == 0:
		return "has been unreachable for " + durationText(n.silence)
	}
	return fmt.Sprintf("has been unreachable for %s and will be declared dead after %s", durationText(n.silence), durationText(p.deadAfter))
}

// durationText returns d in whole seconds.
func durationText(d time.Duration) string { return words.Duration(d.Round(time.Second)) }

// IsUnplaceable reports whether no other node could take the place of a voter of d.
func (p *Plan) IsUnplaceable(d *shard.Descriptor) bool {
	free := p.candidates
	for _, r := range d.Replicas {
		if isVoter(r) && p.isCandidate(r.Node) {
			free--
		}
	}
	return free <= 0
}

// PinLeavesNoNode reports whether a binding pin excludes every node that could take the place of a shard's voter.
func (p *Plan) PinLeavesNoNode(s *Shard) bool {
	return p.pins != nil && !slices.ContainsFunc(p.all, func(n *nodeStats) bool {
		r, member := s.Descriptor.ReplicaOn(n.id)
		return p.mayVoteIn(s, n.id) && !(member && isVoter(r))
	})
}

// HasLostQuorum reports whether too few voters of d are live to replace any of them.
func (p *Plan) HasLostQuorum(d *shard.Descriptor) bool {
	all, live := 0, 0
	for _, r := range d.Replicas {
		if isVoter(r) {
			all++
			if p.isLive(r.Node) {
				live++
			}
		}
	}
	return 2*live <= all
}

// lagText returns how far a learner is behind.
func (s *Shard) lagText(r shard.Replica) string {
	progress := s.progress(r.ID)
	switch {
	case progress == nil || !progress.Active:
		return fmt.Sprintf("the learner on node %d has not responded yet", r.Node)
	case progress.Snapshot || progress.Match == 0:
		return fmt.Sprintf("the learner on node %d is receiving a snapshot", r.Node)
	}
	return fmt.Sprintf("the learner on node %d is %d log entries behind", r.Node, s.Commit-min(s.Commit, progress.Match))
}

func voters(d *shard.Descriptor) (vs []shard.Replica) {
	for _, r := range d.Replicas {
		if isVoter(r) {
			vs = append(vs, r)
		}
	}
	return vs
}

// itsVoters returns text like "its voter on node 3" or "its voters on nodes 3, 4".
func itsVoters(replicas []shard.Replica) string {
	if len(replicas) == 1 {
		return "its voter on " + nodesText(replicas)
	}
	return "its voters on " + nodesText(replicas)
}

// nodesText returns text like "node 3" or "nodes 3, 4".
func nodesText(replicas []shard.Replica) string {
	var ids []shard.NodeID
	for _, r := range replicas {
		ids = append(ids, r.Node)
	}
	return words.IDs("node", ids)
}
