package admin

import (
	"slices"
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/shard"
)

// TestScatterChoosesValidNodes checks that a scatter chooses nodes that serve and answer. A shard
// whose replicas are there already needs no operation.
func TestScatterChoosesValidNodes(t *testing.T) {
	v := newView(5, map[shard.NodeID]shard.NodeState{4: shard.Draining}, []uint64{5}, 1, 2, 3)
	second := func(int) int { return 1 }
	r, spots, err := v.scatter(0, second)
	if err != nil || len(r.Refused) != 0 {
		t.Fatalf("%+v, %v", r, err)
	}
	if len(spots) != 1 {
		t.Fatalf("%+v", spots)
	}
	for _, spot := range spots {
		if slices.Contains(spot.Nodes, 4) || slices.Contains(spot.Nodes, 5) || len(spot.Nodes) != 3 || spot.Nodes[0] == 1 {
			t.Fatalf("%+v", spot)
		}
	}
	if _, _, err := v.scatter(9, second); err == nil || !strings.Contains(err.Error(), "shard 9 does not exist") {
		t.Fatalf("%v", err)
	}
	v = newView(5, nil, []uint64{3}, 1, 2, 3)
	if _, _, err := v.scatter(2, second); err == nil || !strings.Contains(err.Error(), "shard 2 cannot be scattered now: it has a voter on node 3, which is unreachable") {
		t.Fatalf("%v", err)
	}
	if r, spots, err := v.scatter(0, second); err != nil || len(spots) != 0 || len(r.Refused) != 1 {
		t.Fatalf("%+v, %+v, %v", r, spots, err)
	}
}
