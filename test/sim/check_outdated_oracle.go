package sim

import (
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/revision"
)

// The checks make one exception for faulty clocks (docs/guarantees.md). With kv.trust_clocks=distant-writes, a write
// whose revision comes from a replaced oracle on its own node need not be above the revisions of earlier operations.
// Watches, reads at a revision and standbys must still have it.

// hasOutdatedOracle reports whether the node has a lease of the meta shard, which a later term has a leader of.
func (n *Node) hasOutdatedOracle() bool {
	if !n.Serving() {
		return false
	}
	r, here := n.store().Replica(shard.MetaID)
	return here && r.Leadership().Term < n.cluster.checker.lastTerms[shard.MetaID] && r.Group().Status().Lease
}

// runNotingOutdated runs a step of a node, and reports the revisions that the exception applies to.
func (n *Node) runNotingOutdated(step func()) {
	if len(n.cluster.loop.faulty) == 0 || !n.hasOutdatedOracle() || !n.node.Host().RollCalls().LeasesWrites() {
		step()
		return
	}
	client := n.node.Revisions().(*revision.Client)
	_, before := client.Allocations()
	step()
	_, after := client.Allocations()
	for i := range after - before {
		n.cluster.checker.onOutdated(client.Newest() - shard.Revision(i))
	}
}

// excuse lets a write have a revision that is out of order in real time.
func (h *History) excuse(r shard.Revision) {
	if h.excused == nil {
		h.excused = make(map[shard.Revision]bool)
	}
	h.excused[r] = true
}
