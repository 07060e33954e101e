package catalog

// This file has the names of release f564b88.

import (
	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
)

// Deprecated: use CheckBeginOperation.
func (c *Catalog) MayBeginOperation(id shard.ID, done func(error)) {
	c.CheckBeginOperation(id, done)
}

// Deprecated: use CheckSetNodeState.
func (c *Catalog) MaySetNodeState(id shard.NodeID, state shard.NodeState, done func(router.NodeRecord, error)) {
	c.CheckSetNodeState(id, state, done)
}

// Deprecated: use Record.
type Write = Record

// AllocateShard allocates one shard ID.
//
// Deprecated: use AllocateShards.
func (c *Catalog) AllocateShard(done func(shard.ID, error)) { c.AllocateShards(1, done) }
