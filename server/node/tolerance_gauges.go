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
		{"tolerated_node_failures",
			"Number of nodes that can fail now without any shard led by this node losing quorum. Take the minimum " +
				"over all nodes for the cluster-wide value.", float64(t.nodes)},
		{"shards_needing_one_zone",
			"Number of shards led by this node that would lose quorum if one zone failed now. The zone is the " +
				"last tier of --locality. Always 0 without localities.", float64(t.needZone)},
		{"shards_needing_one_region",
			"Number of shards led by this node that would lose quorum if one region failed now. The region is the " +
				"first tier of --locality. Always 0 without localities.", float64(t.needRegion)},
		{"shards_badly_spread",
			"Number of shards led by this node whose quorum depends on a single zone or region, although the " +
				"reachable nodes allow a better layout.", float64(t.avoidable)},
	}
}
