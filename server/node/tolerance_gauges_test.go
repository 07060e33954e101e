package node

import (
	"testing"

	"github.com/kiloraft/kiloraft/internal/exposure"
	"github.com/kiloraft/kiloraft/shard"
)

func TestToleranceGauges(t *testing.T) {
	var nodes []exposure.Node
	for i, locality := range []shard.Locality{"r=1,z=a", "r=1,z=b", "r=2,z=c", "r=1,z=a"} {
		nodes = append(nodes, exposure.Node{ID: shard.NodeID(i + 1), Locality: locality, Usable: true})
	}
	for _, c := range []struct {
		voters []shard.NodeID
		live   int
		want   [4]float64
	}{
		{[]shard.NodeID{1, 2, 3}, 3, [4]float64{1, 0, 1, 0}},
		{[]shard.NodeID{1, 2, 3}, 2, [4]float64{0, 1, 1, 0}},
		{[]shard.NodeID{1, 4, 3}, 3, [4]float64{1, 1, 1, 1}},
	} {
		var d shard.Descriptor
		for _, id := range c.voters {
			d.Replicas = append(d.Replicas, shard.Replica{Node: id, Role: shard.Voter})
		}
		counts := tolerance{tiers: exposure.NewTiers(nodes), factor: 3, nodes: 1}
		counts.add(&d, c.voters[:c.live])
		for i, g := range counts.gauges() {
			if g.Value != c.want[i] {
				t.Errorf("%+v: %s is %v", c, g.Name, g.Value)
			}
		}
	}
}
