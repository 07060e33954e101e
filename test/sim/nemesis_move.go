package sim

import (
	"slices"
	"time"

	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// mover moves a replica of a shard to another node, step by step, as the placement driver does.
// Each step reads the leader's descriptor and requests the next change. A mover keeps no other
// state, so it continues after any crash or refusal.
type mover struct {
	nemesis        *Nemesis
	shard          shard.ID
	source, target *Node
	done           func()
}

// swap is a request to promote a learner in the place of a voter. It may lie in the logs for long before any replica
// applies it.
type swap struct {
	shard   shard.ID
	changes [2]shard.Change
}

// appliedTo returns the joint configuration that s may still make of d, or else d.
func (s swap) appliedTo(d shard.Descriptor) shard.Descriptor {
	change := shard.MembershipChange{Shard: s.shard, Epoch: d.Epoch, Changes: s.changes[:]}
	if joint, err := change.Apply(&d); err == nil {
		return joint
	}
	return d
}

// moveStepInterval is the time between two steps of a mover.
const moveStepInterval = 30 * time.Millisecond

func (m *mover) schedule() {
	m.nemesis.cluster.loop.After(moveStepInterval, "move", func() {
		if !m.nemesis.stopped {
			m.step()
		}
	})
}

func (m *mover) step() {
	if m.nemesis.cluster.checker.merges.absorbed[m.shard] != nil {
		m.done()
		return
	}
	leader, state := m.nemesis.cluster.leaderOf(m.shard)
	if leader == nil {
		m.schedule()
		return
	}
	changes, done := m.next(&state.Descriptor)
	if done {
		m.nemesis.moves++
		m.nemesis.event("shard %d has moved from %s to %s", m.shard, m.source.Name, m.target.Name)
		m.done()
		return
	}
	if len(changes) == 2 { // a promotion and a demotion
		if s := (swap{m.shard, [2]shard.Change(changes)}); !slices.Contains(m.nemesis.swaps, s) {
			m.nemesis.swaps = append(m.nemesis.swaps, s)
		}
	}
	if m.nemesis.cluster.loop.chance(20) {
		// An illegal request: a voter cannot be removed without a demotion.
		changes = []shard.Change{{Kind: shard.RemoveLearner, Replica: state.Descriptor.Replicas[0].ID}}
	}
	epoch := state.Descriptor.Epoch
	if m.nemesis.cluster.loop.chance(50) {
		epoch.ConfVersion-- // a stale epoch
	}
	if len(changes) > 0 {
		leader.node.ChangeMembership(shard.MembershipChange{Shard: m.shard, Epoch: epoch, Changes: changes}, func(_ shard.Descriptor, err error) {
			m.nemesis.event("shard %d: %+v: %v", m.shard, changes, err)
		})
	}
	m.schedule()
}

// next returns the next changes, or none while the mover has to wait. The group leaves a joint
// configuration by itself.
func (m *mover) next(d *shard.Descriptor) (changes []shard.Change, done bool) {
	source, old := d.ReplicaOn(m.source.ID)
	target, added := d.ReplicaOn(m.target.ID)
	switch {
	case d.IsJoint():
		return nil, false
	case !added:
		return []shard.Change{{Kind: shard.AddLearner, Replica: d.NextReplica, Node: m.target.ID}}, false
	case target.Role == shard.Learner && old && source.Role == shard.Voter:
		return []shard.Change{{Kind: shard.Promote, Replica: target.ID}, {Kind: shard.Demote, Replica: source.ID}}, false
	case target.Role == shard.Learner && hasEnoughVoters(d):
		return nil, true // placement has replaced the source, and removes the learner
	case target.Role == shard.Learner:
		return []shard.Change{{Kind: shard.Promote, Replica: target.ID}}, false
	case old && source.Role == shard.Learner:
		return []shard.Change{{Kind: shard.RemoveLearner, Replica: source.ID}}, false
	case old && countVoters(d.Replicas) > replicationFactor: // or placement would promote it again, without end
		return []shard.Change{{Kind: shard.Demote, Replica: source.ID}}, false
	}
	return nil, true
}

// leaderOf returns the node that leads a shard in the highest term, as far as the nodes know, and
// the state of its replica. It returns nil if none does.
func (c *Cluster) leaderOf(id shard.ID) (best *Node, state storage.ReplicaState) {
	var l raftgroup.Leadership
	for n := range c.servingNodes {
		if r, here := n.store().Replica(id); here && r.Leadership().Leading && r.Leadership().Term > l.Term {
			best, l = n, r.Leadership()
			state, _ = r.State()
		}
	}
	return best, state
}

// startMove starts a move of a random replica of a shard to a random node without one. It reports
// whether it could: the shard needs all its voters, and there must be a spare node.
func (n *Nemesis) startMove(id shard.ID, ended func()) bool {
	leader, state := n.cluster.leaderOf(id)
	if leader == nil || state.Descriptor.IsJoint() {
		return false
	}
	var sources, targets []*Node
	for _, node := range n.cluster.nodes {
		if r, here := state.Descriptor.ReplicaOn(node.ID); !here {
			targets = append(targets, node)
		} else if r.Role == shard.Voter {
			sources = append(sources, node)
		}
	}
	if len(targets) == 0 || len(sources) < replicationFactor {
		return false
	}
	l := n.cluster.loop
	m := &mover{nemesis: n, shard: id, source: sources[l.rand.IntN(len(sources))], target: targets[l.rand.IntN(len(targets))], done: ended}
	n.event("move shard %d from %s to %s", id, m.source.Name, m.target.Name)
	m.schedule()
	return true
}

func (n *Nemesis) moveReplica() bool { return n.moveReplicaOf(n.cluster.randomShard().ID) }

// moveReplicaOf starts a move in a shard, unless it has one in progress.
func (n *Nemesis) moveReplicaOf(id shard.ID) bool {
	if n.moving[id] {
		return false
	}
	n.moving[id] = n.startMove(id, func() { delete(n.moving, id) })
	return n.moving[id]
}

// hasEnoughVoters reports whether a shard has all its voters.
func hasEnoughVoters(d *shard.Descriptor) bool {
	return countVoters(d.Replicas) >= replicationFactor
}
