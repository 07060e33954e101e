package placement

import (
	"fmt"

	"github.com/kiloraft/kiloraft/shard"
)

// One shard serves as many requests as its node has processor time for, and two shards on the same
// processors serve fewer: their log entries are smaller and more numerous. So a shard is split by load
// only if all of this holds:
//
//   - The processors of its leader's node are the bottleneck, or the worker that runs its group is.
//   - It has a large part of the node's load. Otherwise moving whole leaders is enough.
//   - Half of it has somewhere to go: to a node with idle processors, or to another worker of the same
//     node.
//
// The step says where the child's leader goes. So a split that would not help does not happen, and the
// number of shards stays within a few for each node or worker.

// Processors says how busy a node has been for the last seconds, in processors.
type Processors struct {
	Count float64 // that the node may use; 0: not known
	Used  float64 // by the node
	Idle  float64 // that it could use besides
	// IdlestWorker is the part of the time, from 0 to 1, for which the least busy worker of raft groups
	// has worked.
	IdlestWorker float64
	// Latest is the last measurement of Used, which is an average of several.
	Latest float64
}

const (
	// bottleneckIdleMax is the part of a node's processors that may be idle while they are the bottleneck,
	// and bottleneckWorkerMin the part of the time for which a worker that is one works.
	bottleneckIdleMax   = 0.15
	bottleneckWorkerMin = 0.85
	// targetIdleMin and targetWorkerMax are the same for a node and a worker that can take half of a shard.
	targetIdleMin   = 0.35
	targetWorkerMax = 0.5
	// splitShareMin is the smallest part of its node's load for which a shard is split.
	splitShareMin = 0.25
)

// Bottleneck reports whether the node's processors limit what it serves.
func (p *Processors) Bottleneck() bool { return p.Count > 0 && p.Idle < bottleneckIdleMax*p.Count }

// Limits reports whether processors limit what a shard's leader serves: those of its node, or the worker
// that runs its group and has worked for that part of the time.
func (p *Processors) Limits(workerBusy float64) bool {
	return p.Bottleneck() || workerBusy >= bottleneckWorkerMin
}

// loadSplit decides whether splitting the shard by its load helps. If so it returns the relocation of the
// child, which is nil if the child stays on its node. Otherwise whyNot says what is missing.
func (p *Plan) loadSplit(s *Shard) (child *Relocation, whyNot string) {
	n := p.node(s.Leader)
	if n == nil || n.processors.Count == 0 {
		return nil, "its node's CPU usage is unknown, or has not been measured since the last split"
	}
	cpu := &n.processors
	share := float64(s.leaderCost()) / float64(max(n.leaderCost, 1))
	switch {
	case !cpu.Limits(s.WorkerBusy):
		return nil, fmt.Sprintf("it would not help, because %.0f %% of node %d's CPU is idle", 100*cpu.Idle/cpu.Count, n.id)
	case share < splitShareMin:
		return nil, fmt.Sprintf("it has only %.0f %% of the load of node %d, whose leaders can move as they are", 100*share, n.id)
	case !cpu.Bottleneck() && cpu.IdlestWorker <= targetWorkerMax:
		return nil, ""
	}
	if p.pinnedLeader(s) != nil && p.pinOf(s).leaders == 1 {
		return nil, "it would not help, because its pin keeps the leaders of both halves on one node"
	}
	if child = p.childTarget(s, share*cpu.Used/2); child == nil {
		return nil, fmt.Sprintf("node %d is busy, but no other node has enough idle CPU for half of the shard; start another node", n.id)
	}
	if target := p.node(child.Leader); p.postponesTransfer(n, target) {
		return nil, p.postponedText(n, target)
	}
	return child, ""
}

// forgetProcessors makes the nodes of a split by load unknown to the next ones: what they have reported is
// from before.
func (p *Plan) forgetProcessors(st *Step) {
	ids := []shard.NodeID{st.Leader}
	if st.ChildRelocation != nil {
		ids = append(ids, st.ChildRelocation.Leader)
	}
	for _, id := range ids {
		if n := p.node(id); n != nil {
			n.processors = Processors{}
		}
	}
}

// childTarget returns the relocation that takes the leader of a child to the node with the most idle
// processors, or nil if no node has enough. A node that has a voter already is preferred, because the
// relocation is then a transfer of leadership. load is what the child's leader uses, in processors. A follower
// uses about half as much, and a node with a voter does so already.
func (p *Plan) childTarget(s *Shard, load float64) *Relocation {
	d := &s.Descriptor
	var best *Relocation
	var bestIdle float64
	var bestMember bool
	for i := range p.nodes {
		n := &p.nodes[i]
		cpu := &n.processors
		r, member := d.ReplicaOn(n.id)
		more := load
		if member {
			more /= 2
		}
		if n.id == s.Leader || !n.mayLead() || cpu.Count == 0 || cpu.Idle < max(targetIdleMin*cpu.Count, more) {
			continue
		}
		if p.pinnedLeader(s) != nil && !p.pinOf(s).leads(n) {
			continue
		}
		var relocation *Relocation
		switch {
		case member && r.Role == shard.Voter && s.caughtUp(r.ID):
			relocation = &Relocation{Leader: n.id}
		case !member && p.rebalance:
			relocation = p.childMove(s, n)
		}
		if relocation != nil && (best == nil || member && !bestMember || member == bestMember && cpu.Idle > bestIdle) {
			best, bestIdle, bestMember = relocation, cpu.Idle, member
		}
	}
	if best != nil {
		best.Automatic, best.Reason = true, "to balance the load of leaders"
	}
	return best
}

// childMove returns the move of a follower of the child to target, which leads then; or nil if none may
// move there.
func (p *Plan) childMove(s *Shard, target *nodeStats) *Relocation {
	d := &s.Descriptor
	if !p.acceptsMove(target, d) || !p.isMovable(s) {
		return nil
	}
	var source *nodeStats
	for _, r := range d.Replicas {
		n := p.node(r.Node)
		if n == nil || n.id == s.Leader || n.moves >= p.limits.MovesMax || !p.spaceAllowsMove(n, target, s.replicaCost()) || p.moveGain(s, n, target) < 0 {
			continue
		}
		if source == nil || n.score() > source.score() {
			source = n
		}
	}
	if source == nil {
		return nil
	}
	return &Relocation{Source: source.id, Target: target.id, Leader: target.id}
}
