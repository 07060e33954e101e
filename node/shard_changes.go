package node

import (
	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/replica"
	"github.com/kiloraft/kiloraft/shard"
)

// These methods act on a shard at its replica on this node. If that is not the leader, the
// error is a shard.NotLeaderError that names it, or a shard.WrongShardError if the shard has
// no replica here.

// ChangeMembership proposes m. done receives the descriptor after the change, or the reason
// of the refusal. It is the only way in which a shard gets a replica on another node.
func (n *Node) ChangeMembership(m shard.MembershipChange, done func(shard.Descriptor, error)) {
	r, err := n.leadingReplica(m.Shard)
	if err != nil {
		done(shard.Descriptor{}, err)
		return
	}
	n.checkPins(r, &m, func(err error) {
		if err != nil {
			done(shard.Descriptor{}, err)
			return
		}
		n.proposeMembership(r, m, done)
	})
}

func (n *Node) proposeMembership(r *replica.Replica, m shard.MembershipChange, done func(shard.Descriptor, error)) {
	n.beforeHandOver(m.Shard, func() { // a leader hands over if the change removes it
		r.ChangeMembership(m, func(err error) {
			if err != nil {
				done(shard.Descriptor{}, err)
				return
			}
			state, _ := r.State()
			done(state.Descriptor, nil)
		})
	})
}

// SplitShard splits a shard at one or more keys. done receives the descriptors of the parent and of
// the children, in order of key, or the reason of the refusal.
func (n *Node) SplitShard(q shard.SplitRequest, done func(after []shard.Descriptor, err error)) {
	r, err := n.leadingReplica(q.Shard)
	if err != nil {
		done(nil, err)
		return
	}
	r.Split(q, done)
}

// TransferLeadership transfers a shard's leadership to another replica. done receives nil once
// this replica no longer leads, or the reason why it still does.
func (n *Node) TransferLeadership(id shard.ID, target shard.ReplicaID, done func(error)) {
	r, err := n.leadingReplica(id)
	if err != nil {
		done(err)
		return
	}
	if !n.arbiter.memberLevel(id, target).MayLead() {
		done(&shard.NotReadyError{Shard: id, Reason: "the replica that is to lead differs from others"})
		return
	}
	n.beforeHandOver(id, func() { r.Group().TransferLeader(target, done) })
}

// beforeHandOver saves what only the leader of a shard knows, and calls next.
func (n *Node) beforeHandOver(id shard.ID, next func()) {
	if id == shard.MetaID {
		n.lessor.SaveClock(next)
		return
	}
	next()
}

// leadingReplica returns the shard's replica on this node if it leads.
func (n *Node) leadingReplica(id shard.ID) (*replica.Replica, error) {
	r, here := n.store.Replica(id)
	if !here {
		return nil, &shard.WrongShardError{Shard: id}
	}
	l := r.Leadership()
	if !l.Leading {
		return nil, notLeaderError(id, l, n.addresses.Lookup(l.Node))
	}
	return r, nil
}

func notLeaderError(id shard.ID, l raftgroup.Leadership, address string) error {
	return &shard.NotLeaderError{Shard: id, Leader: shard.LeaderHint{Replica: l.Leader, Node: l.Node, Term: l.Term, Address: address}}
}
