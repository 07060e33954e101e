package raftgroup

import (
	"slices"
	"sync/atomic"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/kiloraft/kiloraft/shard"
)

// knownReplicas are the replicas of the shard that a group knows of, its own included, and their
// nodes: the members, and senders of messages that the applied configuration does not list.
type knownReplicas struct {
	all []knownReplica
	// nodes is a copy for other goroutines, which send acknowledgements after a sync.
	nodes atomic.Pointer[[]replicaNode]
}

type knownReplica struct {
	id        shard.ReplicaID
	node      shard.NodeID
	role      role
	lastHeard uint64 // the group's clock at its last message, or when it became a member
	laggedAt  uint64 // the group's clock when this leader last found it behind for long (transfer.go); 0: never

	// What this leader knows of the member's promise (lease.go).
	promisedTerm, promisedEpoch uint64
	// The member's answer to the last heartbeats before sleep (sleep.go).
	answeredRound, answeredEpoch uint64
}

// role is a replica's part in the applied configuration. 0 means that the replica is not a member,
// but has sent messages. An uninitialized replica knows no others.
type role shard.Role

func (r role) votes() bool {
	return r == role(shard.Voter) || r == role(shard.Incoming) || r == role(shard.Outgoing)
}

// staysVoter reports whether the replica votes once a joint configuration has been left.
func (r role) staysVoter() bool { return r == role(shard.Voter) || r == role(shard.Incoming) }

type replicaNode struct {
	replica shard.ReplicaID
	node    shard.NodeID
}

// find returns a replica, or nil.
func (p *knownReplicas) find(id shard.ReplicaID) *knownReplica {
	for i := range p.all {
		if p.all[i].id == id {
			return &p.all[i]
		}
	}
	return nil
}

func (p *knownReplicas) voters() (voters []shard.ReplicaID) {
	for _, r := range p.all {
		if r.role.votes() {
			voters = append(voters, r.id)
		}
	}
	return voters
}

// load replaces the members. It keeps others that have sent messages, unless descriptor shows
// that they were removed.
func (p *knownReplicas) load(members []Member, descriptor *shard.Descriptor, clock uint64) {
	old := p.all
	p.all = nil
	for _, m := range members {
		p.all = append(p.all, knownReplica{id: m.ID, node: m.Node, role: role(m.Role), lastHeard: clock})
	}
	for _, o := range old {
		if n := p.find(o.id); n != nil {
			o.node, o.role = n.node, n.role
			*n = o
		} else if !wasRemoved(descriptor, o.id) {
			o.role = 0
			p.all = append(p.all, o)
		}
	}
	p.forgetNonMembers()
	p.publish()
}

// heardFrom notes a message, and its sender's node if the configuration does not list it.
func (p *knownReplicas) heardFrom(id shard.ReplicaID, node shard.NodeID, clock uint64) {
	sender := p.find(id)
	switch {
	case sender == nil:
		p.all = append(p.all, knownReplica{id: id, node: node, lastHeard: clock})
		p.forgetNonMembers()
		p.publish()
	case sender.role == 0 && sender.node != node:
		sender.node, sender.lastHeard = node, clock
		p.publish()
	default:
		sender.lastHeard = clock
	}
}

// forgetNonMembers keeps the nonMembersMax newest replicas that are not members.
func (p *knownReplicas) forgetNonMembers() {
	others := 0
	for i := len(p.all) - 1; i >= 0; i-- {
		if p.all[i].role != 0 {
			continue
		}
		if others++; others > nonMembersMax {
			p.all = slices.Delete(p.all, i, i+1)
		}
	}
}

func (p *knownReplicas) publish() {
	nodes := make([]replicaNode, 0, len(p.all))
	for _, one := range p.all {
		nodes = append(nodes, replicaNode{one.id, one.node})
	}
	p.nodes.Store(&nodes)
}

// nodeOf returns a replica's node, or 0 if it is unknown. It is safe for concurrent use.
func (p *knownReplicas) nodeOf(id shard.ReplicaID) shard.NodeID {
	for _, one := range *p.nodes.Load() {
		if one.replica == id {
			return one.node
		}
	}
	return 0
}

// members returns the members of the applied descriptor; none if the replica is not initialized.
func (g *Group) members() []Member {
	if d := g.machine.Descriptor(); d != nil {
		return d.Replicas
	}
	return nil
}

// loadMembers follows every change of the applied descriptor's members.
func (g *Group) loadMembers() {
	d := g.machine.Descriptor()
	g.joint.update(d != nil && d.IsJoint(), g.clock)
	g.status.stale = true
	g.replicas.load(g.members(), g.removal.publishDescriptor(), g.clock)
}

// heardFrom notes a message. It returns false if the sender was removed. Such a message must
// not be stepped: its sender has had no part in any configuration since.
func (g *Group) heardFrom(id shard.ReplicaID, node shard.NodeID) bool {
	if g.replicas.find(id) == nil && g.removal.notifyIfRemoved(id, node) {
		return false
	}
	g.replicas.heardFrom(id, node, g.clock)
	return true
}

// isActive reports whether a message of the replica arrived within the last election timeout.
// raft's own flag is reset once in that time.
func (g *Group) isActive(id shard.ReplicaID) bool {
	if id == g.replica {
		return true
	}
	p := g.replicas.find(id)
	if p == nil || g.clock-p.lastHeard > uint64(g.host.cfg.ElectionTicks) {
		return false
	}
	if p.lastHeard > g.sleep.sleptAt {
		return true
	}
	_, supported := g.host.support.supportedBy(p.node) // the clock has not counted the sleep since then
	return supported
}

// confState returns the raft configuration that the members' roles describe.
func confState(members []Member) *raftpb.ConfState {
	cs := &raftpb.ConfState{}
	joint := (&shard.Descriptor{Replicas: members}).IsJoint()
	for _, m := range members {
		id := uint64(m.ID)
		switch m.Role {
		case shard.Voter:
			cs.Voters = append(cs.Voters, id)
			if joint {
				cs.VotersOutgoing = append(cs.VotersOutgoing, id)
			}
		case shard.Incoming:
			cs.Voters = append(cs.Voters, id)
		case shard.Outgoing:
			cs.VotersOutgoing = append(cs.VotersOutgoing, id)
			cs.LearnersNext = append(cs.LearnersNext, id)
		case shard.Learner:
			cs.Learners = append(cs.Learners, id)
		}
	}
	return cs
}

// followers is what a leader knows of the members at one moment. Membership changes and
// transfers of leadership are refused based on it.
type followers struct {
	g        *Group
	commit   uint64
	progress map[shard.ReplicaID]tracker.Progress
}

func (g *Group) followers() *followers {
	f := &followers{g: g, commit: g.raft.BasicStatus().Commit, progress: make(map[shard.ReplicaID]tracker.Progress)}
	g.raft.WithProgress(func(id uint64, _ raft.ProgressType, pr tracker.Progress) { f.progress[shard.ReplicaID(id)] = pr })
	return f
}

// isLive reports whether a member has acknowledged something in this term, and was heard from
// within the last election timeout.
func (f *followers) isLive(id shard.ReplicaID) bool {
	return id == f.g.replica || f.progress[id].Match > 0 && f.g.isActive(id)
}

// caughtUpEntriesMax is how far a log may be behind the commit index and count as caught up.
// It allows for what is on its way under load.
const caughtUpEntriesMax = 64

func (f *followers) isCaughtUp(id shard.ReplicaID) bool {
	return f.isLive(id) && f.mayLead(id)
}

// mayLead reports whether nothing is known against a member as the next leader. One that a
// new leader has not heard yet may well be caught up.
func (f *followers) mayLead(id shard.ReplicaID) bool {
	pr := f.progress[id]
	return f.g.isActive(id) && pr.State != tracker.StateSnapshot && (pr.Match == 0 || pr.Match+caughtUpEntriesMax >= f.commit)
}
