package node

import (
	"github.com/kiloraft/kiloraft/access/auth"
	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/shard/policyseq"
)

// checksLeaseRights is replica.Config.ChecksLeaseRights.
func (n *Node) checksLeaseRights() bool {
	view, _, _ := n.policy.Held()
	return view.Policy().Enabled && n.gate().IsActive(clusterversion.V15)
}

// viewOfMetaLeader is View for a node whose leadership of the meta shard is confirmed. It has heard of every change, so
// its copy may be older than the clock allows. Otherwise keep-alives would wait for a new copy after each failover.
func (c *PolicyCopy) viewOfMetaLeader() (v *auth.View, valid bool) {
	heard := c.heard.Sequence()
	v, sequence, leased := c.Held()
	return v, (leased || v.Policy().Enabled) && !policyseq.Outdated(sequence, heard)
}
