package sim

import (
	"slices"

	"github.com/kiloraft/kiloraft/meta/catalog"
)

// tokensThroughUpgrade: a founder that lists only itself is called back, before the finalization and after it.
func tokensThroughUpgrade(u upgrade) {
	founder, other := u.nodes[0], u.nodes[1]
	u.untilReady(founder)
	for _, n := range u.nodes[1:] {
		u.addMember(founder, n, false)
		u.untilReady(n)
	}
	u.roll(newBinary, u.nodes...)
	u.replaceDisk(founder, other)
	u.finalize()
	u.Until("all members have published their tokens", func() bool {
		lacksToken := func(m catalog.Member) bool { return m.ClusterTokenDigest == 0 }
		return !slices.ContainsFunc(other.node.Members().Known(), lacksToken)
	})
	u.replaceDisk(founder, other)
}
