package placement

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/kiloraft/kiloraft/shard"
)

// ScatterTarget is where a shard's voters are to be. The first node leads.
type ScatterTarget struct {
	Shard shard.ID
	Nodes []shard.NodeID
}

// Scatter chooses new nodes for shards as if they had no replicas yet: by diversity and pins, then by
// score, then at random. random(n) returns a random number in [0, n). Shards that cannot move now
// are left out; ScatterRefusal returns the reason. The plan counts the targets as reached, so use
// it for nothing else afterwards.
func (p *Plan) Scatter(shards []*Shard, random func(n int) int) (targets []ScatterTarget) {
	var movable []*Shard
	for _, s := range shards {
		if p.ScatterRefusal(s) != "" {
			continue
		}
		movable = append(movable, s)
		for _, r := range s.Descriptor.Replicas {
			p.addReplicas(r.Node, -s.replicaCost(), -1)
		}
		p.addLeaders(s.Leader, -s.leaderCost(), -1)
	}
	for i := len(movable) - 1; i > 0; i-- {
		k := random(i + 1)
		movable[i], movable[k] = movable[k], movable[i]
	}
	for _, s := range movable {
		if nodes := p.scatterShard(s, random); len(nodes) > 0 {
			targets = append(targets, ScatterTarget{Shard: s.Descriptor.ID, Nodes: nodes})
		}
	}
	slices.SortFunc(targets, func(a, b ScatterTarget) int { return cmp.Compare(a.Shard, b.Shard) })
	return targets
}

// ScatterRefusal returns why a shard cannot be scattered now, or "" if it can.
func (p *Plan) ScatterRefusal(s *Shard) string {
	d := &s.Descriptor
	need := p.voterNeed(s)
	switch {
	case s.Leader == 0 || !p.isLive(s.Leader):
		return "it has no reachable leader"
	case d.IsJoint() || voterCount(d) != len(d.Replicas):
		return "its replicas are being changed"
	case !need.none():
		return "it has voters to add or replace first"
	case len(p.pinBoundaries(s)) > 0:
		return "it has to be split at an end of a pinned prefix first"
	case len(d.Replicas) > p.candidates:
		return fmt.Sprintf("it has %d voters, but only %s", len(d.Replicas), servingText(p.candidates))
	}
	for _, r := range d.Replicas {
		if !p.isLive(r.Node) {
			return fmt.Sprintf("it has a voter on node %d, which is unreachable", r.Node)
		}
		if n := p.node(r.Node); p.pinOf(s).holds(n) > 0 && !n.isCandidate() { // Scatter would not choose it again
			return fmt.Sprintf("it is pinned to node %d, which is %v", r.Node, n.state)
		}
	}
	hosts := slices.DeleteFunc(p.nodesOf(d.Replicas), func(n *nodeStats) bool { return !n.isCandidate() })
	hosts = append(hosts, p.spareNodes(s, (*nodeStats).isCandidate)...)
	if p.survivedTier(hosts, len(d.Replicas)) > p.survivedNow(d) {
		return "on the nodes that serve, a majority of its voters would be in one locality"
	}
	return ""
}

func servingText(nodes int) string {
	if nodes == 1 {
		return "1 node serves"
	}
	return fmt.Sprintf("%d nodes serve", nodes)
}

// scatterShard chooses the nodes of one shard and counts them. It returns nil if too few nodes
// have space.
func (p *Plan) scatterShard(s *Shard, random func(n int) int) (nodes []shard.NodeID) {
	var chosen []shard.Replica
	for range s.Descriptor.Replicas {
		n := p.scatterNode(s, chosen, random(len(p.nodes)))
		if n == nil {
			for _, r := range chosen {
				p.addReplicas(r.Node, -s.replicaCost(), -1)
			}
			return nil
		}
		chosen = append(chosen, shard.Replica{Node: n.id})
		p.addReplicas(n.id, s.replicaCost(), 1)
	}
	leader, pin := 0, p.pinOf(s)
	for i, r := range chosen {
		n, o := p.node(r.Node), p.node(chosen[leader].Node)
		better := !n.slow && o.slow || n.slow == o.slow && n.leaderCost < o.leaderCost
		if pin.mayLeadPin(n) != pin.mayLeadPin(o) {
			better = pin.mayLeadPin(n)
		}
		if better {
			leader = i
		}
	}
	chosen[0], chosen[leader] = chosen[leader], chosen[0]
	p.addLeaders(chosen[0].Node, s.leaderCost(), 1)
	for _, r := range chosen {
		nodes = append(nodes, r.Node)
	}
	return nodes
}

// scatterNode returns the best candidate for another voter of a shard besides those chosen, or
// nil. Among equal ones it takes the first from index start on. A node that has a replica of the
// shard already has space for it. A pin keeps as many replicas as it holds now.
func (p *Plan) scatterNode(s *Shard, chosen []shard.Replica, start int) (best *nodeStats) {
	bestDistance, needsPull := 0, len(chosen) < p.heldReplicas(s)
	for i := range p.nodes {
		n := &p.nodes[(start+i)%len(p.nodes)]
		_, member := s.Descriptor.ReplicaOn(n.id)
		if !n.isCandidate() || !member && p.isFull(n, s.replicaCost()) || slices.ContainsFunc(chosen, func(r shard.Replica) bool { return r.Node == n.id }) {
			continue
		}
		if (needsPull && p.pull(s, n) == 0) || (!member && p.isExcluded(s, n)) {
			continue
		}
		distance := p.fit(s, n, chosen)
		if best == nil || p.isBetterTarget(n, best, distance-bestDistance) {
			best, bestDistance = n, distance
		}
	}
	return best
}

// IsMet reports whether the shard has its replicas and its leader there already.
func (t *ScatterTarget) IsMet(s *Shard) bool {
	if s.Leader != t.Nodes[0] || len(t.Nodes) != len(s.Descriptor.Replicas) {
		return false
	}
	return !slices.ContainsFunc(t.Nodes, func(n shard.NodeID) bool { _, member := s.Descriptor.ReplicaOn(n); return !member })
}
