package sim

import (
	"maps"
	"slices"
	"time"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/node"
	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
)

// requestPlacement makes one random request. One time in four it then moves the leadership of the
// meta shard, so another node takes over placement in the middle of the work.
func (n *Nemesis) requestPlacement() bool {
	n.requestOperation()
	if n.cluster.loop.rand.IntN(4) == 0 {
		n.cluster.loop.After(n.cluster.loop.between(0, 300*time.Millisecond), "transfer", func() {
			if !n.stopped {
				n.transferLeaderOf(shard.MetaID)
			}
		})
	}
	return true
}

// requestOperation sends a random node a request that an operator could make: move a replica,
// drain a node, or return a drained node to service. Unlike a mover, the caller does not follow
// up: the placement driver carries the operation out.
func (n *Nemesis) requestOperation() {
	l := n.cluster.loop
	at := n.randomNode()
	if !at.Serving() {
		return
	}
	if l.rand.IntN(4) == 0 {
		n.requestNodeState(at, n.randomNode(), l.rand.IntN(2) == 0)
		return
	}
	id := n.cluster.randomShard().ID
	source, target := n.randomNode(), n.randomNode()
	leader, state := n.cluster.leaderOf(id)
	if leader == nil || source == target || source.ID == 0 || target.ID == 0 {
		return // without a source or a target the request would not be a move
	}
	if _, there := state.Descriptor.ReplicaOn(target.ID); there {
		return // the shard would end with one voter less
	}
	n.event("ask %s to move shard %d from %s to %s", at.Name, id, source.Name, target.Name)
	at.node.Catalog().BeginOperation(catalog.Operation{Shard: id, Source: source.ID, Target: target.ID}, func(op catalog.Operation, err error) {
		n.event("operation %d on shard %d: %v", op.ID, id, err)
	})
	if l.rand.IntN(4) == 0 {
		l.After(l.between(0, time.Second), "cancel", func() { n.cancelOperation(id) })
	}
}

// cancelOperation cancels the operation of a shard, if there is one.
func (n *Nemesis) cancelOperation(id shard.ID) {
	at := n.randomNode()
	if !at.Serving() {
		return
	}
	at.node.Catalog().ListOperations(func(ops []catalog.Operation, err error) {
		for _, op := range ops {
			if op.Shard == id && err == nil && at.Serving() {
				n.event("cancel operation %d", op.ID)
				at.node.Catalog().EndOperation(id, op.ID, catalog.OperationCancelled, "", 0, func(catalog.Operation, error) {})
			}
		}
	})
}

func (n *Nemesis) requestNodeState(at, node *Node, drain bool) {
	if at.node.Founding().Err() != nil {
		return // the server holds such calls back: without every node the founding would never end
	}
	state := shard.Serving
	if drain {
		state = shard.Draining
		n.cluster.drainRequested[node.ID] = true
	}
	n.event("ask %s: node %d is to be %v", at.Name, node.ID, state)
	at.node.Catalog().SetNodeState(node.ID, state, 0, func(_ router.NodeRecord, err error) { n.event("node %d is %v: %v", node.ID, state, err) })
}

// undrainInterval is the time between two attempts to return all nodes to service.
const undrainInterval = 2 * time.Second

// undrainAll returns every node to service that was ever asked to drain. It repeats that until
// the end of the run, because an earlier drain request may be applied late.
func (c *Cluster) undrainAll() {
	if len(c.drainRequested) == 0 {
		return
	}
	for _, id := range slices.Sorted(maps.Keys(c.drainRequested)) {
		if at := c.nodes[c.loop.rand.IntN(len(c.nodes))]; at.Serving() {
			at.node.Catalog().SetNodeState(id, shard.Serving, 0, func(router.NodeRecord, error) {})
		}
	}
	c.loop.After(undrainInterval, "undrain", c.undrainAll)
}

// placementReport returns the report of the current placement driver, or nil if there is none.
func (c *Cluster) placementReport() (p *pb.PlacementReport) {
	for _, n := range c.nodes {
		if n.staysDown || !n.Serving() {
			continue
		}
		if r := n.node.Report(node.ReportQuery{Placement: true}).Placement; r != nil && (p == nil || r.Term > p.Term) {
			p = r
		}
	}
	return p
}

// pendingPlacement describes a requested placement operation that is not done, or returns "".
func (c *Cluster) pendingPlacement() string {
	p := c.placementReport()
	switch {
	case p == nil:
		return "there is no placement driver"
	case len(p.Operations) > 0:
		return "an operation is in progress: " + p.Operations[0].Text
	}
	for _, n := range p.Nodes {
		if n.State != shard.Serving.String() && c.nodeName(shard.NodeID(n.Id)) != "" { // a lost one may be decommissioned
			return "placement knows of a node that is " + n.State
		}
	}
	return ""
}
