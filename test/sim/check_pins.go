package sim

import (
	"slices"

	"github.com/kiloraft/kiloraft/meta/pins"
	"github.com/kiloraft/kiloraft/shard"
)

// isBound reports whether a shard has keys of the pin that a script has declared binding.
func (ck *Checker) isBound(d *shard.Descriptor) bool {
	return ck.bindingPin != nil && d.Span.Overlaps(ck.bindingPin.Span())
}

// isInside reports whether a node has the locality of a pin, which must be a single tier.
func (c *Cluster) isInside(pin *pins.Pin, id shard.NodeID) bool {
	return slices.ContainsFunc(c.nodes, func(n *Node) bool {
		return n.ID == id && slices.Contains(n.locality.Tiers(), string(pin.Locality))
	})
}

// checkNewReplicas checks that a membership change has added no replica outside a pinned locality.
func (ck *Checker) checkNewReplicas(before []shard.Replica, after *shard.Descriptor) {
	for _, r := range after.Replicas {
		isNew := !slices.ContainsFunc(before, func(old shard.Replica) bool { return old.ID == r.ID })
		if isNew && ck.isBound(after) && !ck.cluster.isInside(ck.bindingPin, r.Node) {
			ck.Fail("shard %d gets a replica outside its pinned locality, on node %d", after.ID, r.Node)
		}
	}
}
