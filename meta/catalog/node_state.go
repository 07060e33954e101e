package catalog

import (
	"fmt"

	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
)

// SetNodeState sets a node's state and returns its record.
//
// Draining and decommissioning are operations with IDs of their own. now is the caller's Unix time
// in seconds: when the operation began or ended, for operators. A node that has the state already
// keeps its operation. A node that serves again instead of leaving keeps it as well, so its record
// shows that the operation was cancelled. Removed is final, and only a node that is being
// decommissioned can become it. An impossible change returns an InvalidError and writes nothing.
func (c *Catalog) SetNodeState(id shard.NodeID, state shard.NodeState, now uint64, done func(router.NodeRecord, error)) {
	c.setNodeState(id, state, false, now, done)
}

// Shrink is SetNodeState to Decommissioning, and also sets NodeRecord.Shrink, which lasts as long as that state. A
// decommission that runs keeps its operation.
func (c *Catalog) Shrink(id shard.NodeID, now uint64, done func(router.NodeRecord, error)) {
	c.setNodeState(id, shard.Decommissioning, true, now, done)
}

func (c *Catalog) setNodeState(id shard.NodeID, state shard.NodeState, shrink bool, now uint64,
	done func(router.NodeRecord, error)) {
	fail := func(err error) { done(router.NodeRecord{}, err) }
	c.allocateOperation(func(operation uint64, err error) {
		if err != nil {
			fail(err)
			return
		}
		var n router.NodeRecord
		r := &request{c: c, what: fmt.Sprintf("changing the state of node %d", id), end: fail}
		r.change(router.NodeKey(id), func(old []byte) ([]byte, error) {
			if old == nil {
				return nil, unknownNode(id)
			}
			var err error
			if n, err = router.DecodeNodeRecord(old); err != nil || (n.State == state && (n.Shrink || !shrink)) {
				return nil, err
			}
			if err := checkState(&n, state); err != nil {
				return nil, err
			}
			switch {
			case state == n.State: // only Shrink is new
			case state == shard.Draining || state == shard.Decommissioning:
				n.Operation, n.Since, n.Ended = operation, now, 0
			case n.State == shard.Draining:
				n.Operation, n.Since = 0, 0 // nothing is left of it
			default: // decommissioning was completed or cancelled
				n.Ended = now
			}
			n.State, n.Shrink = state, shrink
			return router.AppendNodeRecord(nil, &n), nil
		}, func([]byte) { done(n, nil) })
	})
}

// checkState returns an error if the node cannot get a state that differs from its own.
func checkState(n *router.NodeRecord, state shard.NodeState) error {
	switch {
	case n.State == shard.Removed:
		return &shard.InvalidError{Field: "node", Reason: fmt.Sprintf("%d was decommissioned and is no longer part of the cluster", n.ID)}
	case state == shard.Removed && n.State != shard.Decommissioning:
		return &shard.InvalidError{Field: "node", Reason: fmt.Sprintf("%d is %v and cannot be removed; decommission it first", n.ID, n.State)}
	case state == shard.Draining && n.State == shard.Decommissioning:
		return &shard.InvalidError{Field: "node", Reason: fmt.Sprintf("%d is being decommissioned, which drains it; ops cancel %d ends that", n.ID, n.Operation)}
	}
	return nil
}

// CheckSetNodeState returns the error that SetNodeState would return, and writes nothing. It also
// returns the node's record as it is.
func (c *Catalog) CheckSetNodeState(id shard.NodeID, state shard.NodeState, done func(router.NodeRecord, error)) {
	r := &request{c: c, what: fmt.Sprintf("reading the state of node %d", id), end: func(err error) { done(router.NodeRecord{}, err) }}
	r.run(func() {
		r.get(router.NodeKey(id), func(value []byte) {
			if value == nil {
				done(router.NodeRecord{}, unknownNode(id))
				return
			}
			n, err := router.DecodeNodeRecord(value)
			if err != nil {
				r.failed(err)
				return
			}
			if n.State != state {
				err = checkState(&n, state)
			}
			done(n, err)
		})
	})
}

func unknownNode(id shard.NodeID) error {
	return &shard.InvalidError{Field: "node", Reason: id.String() + " does not exist; node list shows those that do"}
}
