package node

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/kiloraft/kiloraft/shard"
)

func TestEachSilentNodeHasAFewCallers(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 1))
	for _, size := range []int{2, 3, 5, 7, 24, 100} {
		var shuffled []shard.NodeID
		for _, i := range random.Perm(size) {
			shuffled = append(shuffled, shard.NodeID(3*i+1))
		}
		all := slices.Sorted(slices.Values(shuffled))
		for down := 1; down < size; down++ {
			silent, live, callers := shuffled[:down], shuffled[down:], map[shard.NodeID]int{}
			for _, self := range live {
				own := callees(self, all, silent)
				if len(own) > callsMax && len(live) > down {
					t.Fatalf("%d of %d are silent, and one node calls %d", down, size, len(own))
				}
				for _, id := range own {
					callers[id]++
				}
			}
			for _, id := range silent {
				if callers[id] != min(callsMax, len(live)) {
					t.Fatalf("%d of %d are silent, and one has %d callers", down, size, callers[id])
				}
			}
		}
	}
}
