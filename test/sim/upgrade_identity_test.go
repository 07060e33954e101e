package sim

import (
	"slices"
	"time"

	"github.com/kiloraft/kiloraft/placement/catalog"
	"github.com/kiloraft/kiloraft/router"
)

// tokensAfterFinalize: the roster keeps its old format until the finalization, and then gets the tokens without a
// restart. A founder that lists only itself is called back in both formats.
func tokensAfterFinalize(u upgrade) {
	founder, other := u.nodes[0], u.nodes[1]
	u.untilReady(founder)
	for _, n := range u.nodes[1:] {
		u.addMember(founder, n, false)
		u.untilReady(n)
	}
	u.roll(newBinary, u.nodes...)
	u.replaceDisk(founder, other)
	for _, m := range other.node.Members().Known() {
		u.Require(m.ClusterTokenDigest == 0 && m.AddedAs == 0, "before the finalization a member is %+v", m)
	}
	u.finalize()
	u.Until("all members have published their tokens", func() bool {
		lacksToken := func(m catalog.Member) bool { return m.ClusterTokenDigest == 0 }
		return !slices.ContainsFunc(other.node.Members().Known(), lacksToken)
	})
	u.replaceDisk(founder, other)
}

// joinFlagsAfterFinalize: a node's record names --join only from its first start after the finalization.
func joinFlagsAfterFinalize(u upgrade) {
	anyJoins := func() (joins bool) {
		u.Sleep(2 * time.Second)
		read := false
		u.nodes[0].node.Catalog().ListNodes(func(records []router.NodeRecord, err error) {
			joins, read = slices.ContainsFunc(records, func(r router.NodeRecord) bool { return r.Joins }), err == nil
		})
		u.Until("the records are read", func() bool { return read })
		return joins
	}
	u.untilVoters(3)
	u.roll(newBinary, u.nodes...)
	u.Require(!anyJoins(), "a record has the new format before the finalization")
	u.finalize()
	u.roll(newBinary, u.nodes[2])
	u.Require(anyJoins(), "no record says that its node has --join")
}
