package node

import (
	"errors"

	"github.com/kiloraft/kiloraft/meta"
	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/shard"
)

// replicaHealth counts the replicas of a node that need attention. It follows from what the node knows by itself, so
// that it can be scraped while the meta shard has no leader.
type replicaHealth struct{ stopped, leaderless, underReplicated int }

// add counts an initialized replica of a shard that should have at least wanted voters.
func (h *replicaHealth) add(d *shard.Descriptor, s *raftgroup.Status, wanted int) {
	switch {
	case errors.Is(s.Err, raftgroup.ErrRemoved): // it is about to be erased
	case s.Err != nil:
		h.stopped++
	case s.LeaderNode == 0:
		h.leaderless++
	case s.Leading && countAnsweringVoters(d, s) < wanted:
		h.underReplicated++
	}
}

// countAnsweringVoters returns the number of voters that a leader hears and can send its log to, itself included.
func countAnsweringVoters(d *shard.Descriptor, leader *raftgroup.Status) int {
	var onStack [8]shard.NodeID
	return len(appendAnsweringVoters(onStack[:0], d, leader))
}

// appendAnsweringVoters appends the nodes of those voters.
func appendAnsweringVoters(nodes []shard.NodeID, d *shard.Descriptor, leader *raftgroup.Status) []shard.NodeID {
	for _, p := range leader.Progress {
		member, ok := d.Replica(p.Replica)
		votes := ok && (member.Role == shard.Voter || member.Role == shard.Incoming)
		if votes && (p.Replica == leader.Replica || p.Active && !p.Snapshot) {
			nodes = append(nodes, member.Node)
		}
	}
	return nodes
}

// votersWanted returns the number of voters below which a shard is under-replicated.
func (n *Node) votersWanted() int {
	factor := max(n.maintenance.settings.replication().ReplicationFactor, n.members.replicas())
	return max(meta.ReplicationFactor, min(factor, len(n.addresses.Nodes())))
}

func (n *Node) replicaGauges() []Gauge {
	var h replicaHealth
	wanted := n.votersWanted()
	tolerance := n.newTolerance(wanted)
	for _, r := range n.store.Replicas() {
		if state, initialized := r.State(); initialized {
			status := r.Group().Status()
			h.add(&state.Descriptor, &status, tolerance.factorOf(&state.Descriptor))
			tolerance.addReplica(&state.Descriptor, &status)
		}
	}
	return append([]Gauge{
		{"replicas_stopped",
			"Number of replicas on this node that have stopped because of an error.", float64(h.stopped)},
		{"replicas_leaderless", "Number of replicas on this node that have no known leader.", float64(h.leaderless)},
		{"shards_under_replicated",
			"Number of shards led by this node that have too few healthy voters. A healthy voter responds and " +
				"needs no snapshot. The target is placement.replicas or the number of nodes, whichever is lower, " +
				"but at least 3." + leaderlessHelp,
			float64(h.underReplicated + tolerance.underReplicated)},
		{"pins_unmet",
			"Number of pins whose shards are not all on reachable nodes of the pin, or not led where it says. Only " +
				"the meta shard's leader reports them.", float64(n.unmetPins())},
	}, tolerance.gauges()...)
}
