package node

// This file has the names of release f564b88.

import "github.com/kiloraft/kiloraft/shard"

// Deprecated: use TransferLeadership.
func (n *Node) TransferShard(id shard.ID, target shard.ReplicaID, done func(error)) {
	n.TransferLeadership(id, target, done)
}

// Deprecated: use Catalog and its AllocateNode.
func (n *Node) AllocateNode(done func(shard.NodeID, error)) { n.Catalog().AllocateNode(done) }
