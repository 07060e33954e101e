package replica

import (
	"slices"
	"testing"

	"github.com/kiloraft/kiloraft/shard"
)

// Maintenance, reports and clients list thousands of replicas many times per second. The list is sorted only
// after a replica was added or removed.
func TestReplicasAreSortedOnce(t *testing.T) {
	var g registry
	for _, id := range []shard.ID{70, 3, 9} {
		g.put(&Replica{shardID: id})
	}
	ids := func() (ids []shard.ID) {
		for _, r := range g.all() {
			ids = append(ids, r.shardID)
		}
		return ids
	}
	if got := ids(); !slices.Equal(got, []shard.ID{3, 9, 70}) {
		t.Errorf("at first: %v", got)
	}
	if allocations := testing.AllocsPerRun(100, func() { g.all() }); allocations != 0 {
		t.Errorf("%v allocations", allocations)
	}
	before := g.all()
	r, _ := g.get(9)
	g.remove(r)
	g.put(&Replica{shardID: 8})
	if got := ids(); !slices.Equal(got, []shard.ID{3, 8, 70}) || before[1] != r {
		t.Errorf("after changes: %v; the list from before: %v", got, before[1] == r)
	}
}
