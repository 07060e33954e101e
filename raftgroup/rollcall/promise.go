package rollcall

import "github.com/kiloraft/kiloraft/shard"

// Promise is what a leader knows of a member's promise to vote for nobody else.
type Promise struct {
	Node  shard.NodeID
	Epoch uint64 // of the node's support; 0: there is no promise in the leader's term
	// Incoming and Outgoing say in which halves of the configuration the member votes. They are equal unless the
	// configuration is joint.
	Incoming, Outgoing bool
}

// HasQuorum reports whether the promises of a quorum are in force. The replica on the leader's own node needs none.
func HasQuorum(self shard.NodeID, promises []Promise, inForce func(Promise) bool) bool {
	var incoming, outgoing int // promises in force, less the others
	for _, p := range promises {
		vote := -1
		if p.Node == self || (p.Epoch != 0 && inForce(p)) {
			vote = 1
		}
		if p.Incoming {
			incoming += vote
		}
		if p.Outgoing {
			outgoing += vote
		}
	}
	return incoming > 0 && outgoing > 0
}

// IsQuorum reports whether some nodes have a quorum of a shard's voters.
func IsQuorum(d *shard.Descriptor, includes func(shard.NodeID) bool) bool {
	members := make([]Promise, 0, 8)
	for _, r := range d.Replicas {
		members = append(members, Promise{Node: r.Node, Epoch: 1,
			Incoming: r.Role == shard.Voter || r.Role == shard.Incoming,
			Outgoing: r.Role == shard.Voter || r.Role == shard.Outgoing})
	}
	return HasQuorum(0, members, func(p Promise) bool { return includes(p.Node) })
}

// Need says what spares a read the roll call. With the zero value nothing does.
type Need struct {
	// Revision is not 0 if the read needs no write above it. Any answer that names this revision confirms the read.
	Revision shard.Revision
	// Arrival confirms the read if its vouchers, or the calls since, are those of a quorum.
	Arrival Arrival
	// AcceptsLease lets the leader's lease confirm the read, which is then wrong if the node's clock is.
	AcceptsLease bool
}

// Read is implemented by the reads of a group that may need no roll call.
type Read interface{ Need() Need }
