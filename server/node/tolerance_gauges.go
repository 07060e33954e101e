package node

import (
	"slices"

	"github.com/kiloraft/kiloraft/internal/exposure"
	"github.com/kiloraft/kiloraft/shard"
)

// tolerance says which failures the shards that a node leads would survive now.
type tolerance struct {
	tiers  exposure.Tiers
	factor int

	nodes                           int // that may fail
	needZone, needRegion, avoidable int // shards
}

func (n *Node) newTolerance(factor int) *tolerance {
	var nodes []exposure.Node
	localities := *n.paths.localities.Load()
	silent, _ := n.prober.unheardSince(n.cfg.Env.Now() - reportTimeout)
	for _, id := range n.addresses.Nodes() {
		nodes = append(nodes, exposure.Node{ID: id, Locality: localities[id], Usable: !slices.Contains(silent, id)})
	}
	return &tolerance{tiers: exposure.NewTiers(nodes), factor: factor, nodes: (factor - 1) / 2}
}

// add counts a shard whose leader hears the voters on the live nodes.
func (t *tolerance) add(d *shard.Descriptor, live []shard.NodeID) {
	voters := exposure.Voters(d)
	t.nodes = min(t.nodes, max(0, len(live)-len(voters)/2-1))
	if len(t.tiers) == 0 {
		return
	}
	if t.tiers[0].Needed(live, len(voters)) != "" {
		t.needRegion++
	}
	if t.tiers[len(t.tiers)-1].Needed(live, len(voters)) != "" {
		t.needZone++
	}
	if t.tiers.Avoidable(voters, t.factor) != "" {
		t.avoidable++
	}
}

func (t *tolerance) gauges() []Gauge {
	return []Gauge{
		{"tolerated_node_failures", "Nodes that may fail now without stopping a shard that this node leads. " +
			"The cluster's figure is the minimum over its nodes.", float64(t.nodes)},
		{"shards_needing_one_zone", "Shards that this node leads, and that the loss of one zone would stop now. " +
			"A zone is the last tier of --locality; without localities this is 0.", float64(t.needZone)},
		{"shards_needing_one_region", "Shards that this node leads, and that the loss of one region would stop now. " +
			"A region is the first tier of --locality; without localities this is 0.", float64(t.needRegion)},
		{"shards_badly_spread", "Shards that this node leads, and whose majority depends on one zone or region " +
			"although the reachable nodes allow a better layout.", float64(t.avoidable)},
	}
}
