package driver

import (
	"fmt"
	"time"

	"github.com/kiloraft/kiloraft/placement"
	"github.com/kiloraft/kiloraft/shard"
)

// shardStatusMax bounds the shards that a summary describes.
const shardStatusMax = 1000

// shardsNamedMax bounds NodeSummary.ShardsWithoutQuorum.
const shardsNamedMax = 5

// Summary is what a driver knows and does, for operators. It never changes once it is published.
type Summary struct {
	Term   uint64 // of the meta shard's leadership
	Tuning Tuning
	Nodes  []NodeSummary // in order of ID
	// InitialShards is the number of user shards that a new cluster was asked for, while it has fewer.
	InitialShards int
	// Shards has the shards that need something, at most 1,000.
	Shards []ShardStatus
	// Operations has the running operations.
	Operations []OperationStatus
	// Home has the nodes on which leaders are to be; empty: all.
	Home []shard.NodeID
	// GatheredOn is the node that leads the only shard, or those that write much, with the meta shard; 0: none.
	GatheredOn shard.NodeID
	// Pins has the status of each pin, in order of prefix.
	Pins []placement.PinStatus
}

// NodeSummary is what a driver knows of a node.
type NodeSummary struct {
	ID    shard.NodeID
	State shard.NodeState // Draining only once Leaders was counted during the drain
	Live  bool
	Dead  bool
	// Silence is how long the node has not answered this driver.
	Silence  time.Duration
	Slow     time.Duration // how long most other nodes have found it slow; 0: it is not
	Leaders  int
	Replicas int // by the shards' descriptors
	// Unplaceable is the number of its voters that no other node can take.
	Unplaceable int
	// WithoutQuorum is the number of its replicas whose shards have lost quorum, if it is not live.
	// ShardsWithoutQuorum has the first few of these shards.
	WithoutQuorum       int
	ShardsWithoutQuorum []shard.ID
	// Waiting is what the first shard needs that keeps the node from being drained or
	// decommissioned, or that cannot replace its voter on the dead node; "": no shard does.
	Waiting string
}

// ShardStatus says what is done about a shard that needs something, or why nothing is.
type ShardStatus struct {
	Shard shard.ID
	Text  string
}

// OperationStatus says what an operation does or waits for.
type OperationStatus struct {
	ID   uint64
	Text string
}

// Summary returns the latest summary, or nil while the driver is stopped or has not decided yet.
func (d *Driver) Summary() *Summary { return d.summary.Load() }

func (d *Driver) publishSummary(shards []*placement.Shard, now time.Duration) {
	summary := &Summary{Term: d.leadership.term, Tuning: d.tuning, InitialShards: d.initial.wanted, GatheredOn: d.gatheredOn}
	summary.Pins = d.plan.PinStatuses(shards)
	for i := range summary.Pins {
		if pin := &summary.Pins[i]; pin.Shards == 0 { // each prefix has one, but all of its nodes may be down
			pin.Shards, pin.Unmet, pin.Obstacle = 1, 1, "no reachable node has its shards"
		}
	}
	if d.plan.HasHome() {
		summary.Home = d.home.stored.Nodes
	}
	index := make(map[shard.NodeID]int, len(d.nodes.byID))
	for _, id := range d.nodes.ids() {
		n := d.nodes.byID[id]
		index[id] = len(summary.Nodes)
		summary.Nodes = append(summary.Nodes, NodeSummary{ID: id, State: n.reportedState(now), Live: n.isLive(now), Dead: d.isDead(n, now), Silence: n.silence, Slow: d.slowFor(id, now)})
	}
	for _, s := range d.shards.sorted {
		if i, ok := index[s.Leader]; ok {
			summary.Nodes[i].Leaders++
		}
		if st := s.InFlight; st != nil && st.Kind == placement.TransferLeader && st.Node != s.Leader {
			if i, ok := index[st.Node]; ok && summary.Nodes[i].State == shard.Draining {
				summary.Nodes[i].Leaders++ // the transfer began before the drain
			}
		}
		unplaceable := d.plan.IsUnplaceable(&s.Descriptor)
		for _, r := range s.Descriptor.Replicas {
			if i, ok := index[r.Node]; ok {
				d.countReplica(&summary.Nodes[i], s, r, unplaceable)
			}
		}
		text := d.explain(s, d.plan)
		if text == "" {
			continue
		}
		for i := range summary.Nodes {
			if n := &summary.Nodes[i]; n.Waiting == "" && (n.keeps(s) || n.lacksReplacement(s, d.plan)) {
				n.Waiting = fmt.Sprintf("shard %d: %s", s.Descriptor.ID, text)
			}
		}
		if len(summary.Shards) < shardStatusMax {
			summary.Shards = append(summary.Shards, ShardStatus{s.Descriptor.ID, text})
		}
	}
	for _, op := range d.sortedOperations() {
		text := "waiting: no node reports its shard"
		if s := d.shards.byID[op.record.Shard]; s != nil {
			text = d.explain(s, d.plan)
		}
		if op.record.Merge != nil {
			text = op.merge.progress
		}
		if op.ended {
			text = "recording how it ended"
		}
		summary.Operations = append(summary.Operations, OperationStatus{op.record.ID, text})
	}
	d.summary.Store(summary)
}

// countReplica counts a replica on a node. unplaceable is Plan.IsUnplaceable of its shard.
func (d *Driver) countReplica(n *NodeSummary, s *shardState, r shard.Replica, unplaceable bool) {
	n.Replicas++
	if !n.Live && n.State != shard.Decommissioning { // for a decommission, Waiting names the pin
		unplaceable = unplaceable || d.plan.PinLeavesNoNode(&s.Shard)
	}
	if unplaceable && r.Role == shard.Voter && !d.nodes.byID[r.Node].record.Shrink {
		n.Unplaceable++
	}
	if !n.Live && d.plan.HasLostQuorum(&s.Descriptor) {
		if n.WithoutQuorum++; n.WithoutQuorum <= shardsNamedMax {
			n.ShardsWithoutQuorum = append(n.ShardsWithoutQuorum, s.Descriptor.ID)
		}
	}
}

// reportedState returns a node's state for the summary. Operators stop a draining node when it has no leaders. An older
// poll misses those that it has got since, so the drain shows only when the node has answered a poll that began during it, or is not live.
func (n *nodeState) reportedState(now time.Duration) shard.NodeState {
	if n.record.State == shard.Draining && n.isLive(now) && n.fullSeq <= n.stateSeq {
		return shard.Serving
	}
	return n.record.State
}

// keeps reports whether a shard has to leave the node, or its leader.
func (n *NodeSummary) keeps(s *shardState) bool {
	switch n.State {
	case shard.Draining:
		return s.Leader == n.ID
	case shard.Decommissioning:
		_, member := s.Descriptor.ReplicaOn(n.ID)
		return member
	}
	return false
}

// lacksReplacement reports whether the node is dead, and has a voter of the shard whose repair fails or cannot
// proceed.
func (n *NodeSummary) lacksReplacement(s *shardState, p *placement.Plan) bool {
	if !n.Dead {
		return false
	}
	if r, member := s.Descriptor.ReplicaOn(n.ID); !member || r.Role != shard.Voter {
		return false
	}
	return s.steps.failure != "" || (s.InFlight == nil && !p.BlocksRebalancing(&s.Shard))
}

// explain returns what is done about what a shard needs, and why its last step failed.
func (d *Driver) explain(s *shardState, p *placement.Plan) string {
	text := p.Explain(&s.Shard)
	if text != "" && s.steps.failure != "" {
		text += "; the last attempt failed: " + s.steps.failure
	}
	if text != "" && s.steps.deferred {
		text += "; waiting for steps of other shards to end"
	}
	return text
}
