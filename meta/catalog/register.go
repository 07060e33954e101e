package catalog

import (
	"errors"
	"fmt"

	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
)

// ErrStoreInUse is returned if another process has registered as this node with the same or a
// higher incarnation: it runs on a copy of the store, or this store was restored from an old
// copy. This store cannot be used any more. Start with an empty one and join the cluster.
var ErrStoreInUse = errors.New("another process runs, or ran, with a newer copy of this node's store")

// ErrRemoved is returned if the node was decommissioned. Its ID is never used again.
var ErrRemoved = errors.New("the node was decommissioned and is no longer part of the cluster; to add it again, start it with an empty store and --join")

// RegisterNode writes the record of a node that starts. A start ends draining, because operators
// drain a node to restart it. It does not end decommissioning.
//
// It returns ErrRemoved if the node was decommissioned, and ErrStoreInUse if the record has the
// same or a higher incarnation. A record with the same incarnation and start nonce is this
// start's own: its answer was lost. After any other error the record may or may not have been
// written; call again with the same one.
func (c *Catalog) RegisterNode(n router.NodeRecord, done func(error)) {
	if n.ID == 0 || n.Incarnation == 0 {
		done(&shard.InvalidError{Field: "node record", Reason: "has no node ID or no incarnation"})
		return
	}
	r := &request{c: c, what: fmt.Sprintf("registering node %d", n.ID), end: done}
	r.change(router.NodeKey(n.ID), func(old []byte) ([]byte, error) {
		n.State, n.Operation, n.Since, n.Ended = shard.Serving, 0, 0, 0
		n.Shrink = false
		if old == nil {
			return router.AppendNodeRecord(nil, &n), nil
		}
		recorded, err := router.DecodeNodeRecord(old)
		if err != nil {
			return nil, err
		}
		switch {
		case recorded.State == shard.Removed:
			return nil, fmt.Errorf("node %d: %w", n.ID, ErrRemoved)
		case recorded.Incarnation == n.Incarnation && recorded.StartNonce == n.StartNonce:
			return nil, nil
		case recorded.Incarnation >= n.Incarnation:
			// Every start of a store has a higher incarnation than the one before. So this
			// one is of another process with the same store.
			return nil, fmt.Errorf("node %d: incarnation %d is registered from %s, this start is %d: %w",
				n.ID, recorded.Incarnation, recorded.Address, n.Incarnation, ErrStoreInUse)
		case recorded.State != shard.Draining:
			n.State, n.Operation, n.Since, n.Ended = recorded.State, recorded.Operation, recorded.Since, recorded.Ended
			n.Shrink = recorded.Shrink
		}
		return router.AppendNodeRecord(nil, &n), nil
	}, func([]byte) { done(nil) })
}
