package revision

import (
	"fmt"
	"testing"

	"github.com/kiloraft/kiloraft/raftgroup/rollcall"
	"github.com/kiloraft/kiloraft/shard"
)

// BenchmarkOracle measures allocations by the oracle alone, for three nodes that share each round.
func BenchmarkOracle(b *testing.B) {
	for _, n := range []int{1, 16, 256} {
		b.Run(fmt.Sprintf("n=%d", n), func(b *testing.B) {
			m := &fakeMeta{group: &metaGroup{}, id: 1}
			m.group.elect(m)
			g := m.oracle()
			allocateFrom(g, 1)
			m.runAll()
			allocated := 0
			done := func(first shard.Revision, err error) {
				if err != nil || first == 0 {
					b.Error(first, err)
				}
				allocated += n
			}
			for b.Loop() {
				for range 3 {
					g.allocate(n, rollcall.Need{}, 0, done)
				}
				m.runAll()
			}
			b.ReportMetric(float64(allocated)/b.Elapsed().Seconds(), "revisions/s")
		})
	}
}
