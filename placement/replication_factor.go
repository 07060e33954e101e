package placement

import (
	"github.com/kiloraft/kiloraft/meta"
	"github.com/kiloraft/kiloraft/shard"
)

// MetaReplicationFactor is the least number of voters of the meta shard if at least five nodes
// serve. Without the meta shard nothing can be found or changed, so it tolerates more
// failures. It has three if only these survive the loss of any zone or region.
const MetaReplicationFactor = 5

// VotersWanted returns the number of voters that a shard should have on a number of nodes that
// serve and have no localities.
func (l Limits) VotersWanted(id shard.ID, nodes int) int {
	return min(replicationFactor(id, l.withDefaults().ReplicationFactor, nodes), nodes)
}

// WithReplicas returns the limits for a value of the setting placement.replicas; 0: it has none.
func (l Limits) WithReplicas(setting int) Limits {
	if setting > 0 {
		l.ReplicationFactor, l.Exact = setting, true
	}
	l.ReplicationFactor = l.withDefaults().ReplicationFactor
	return l
}

// replicationFactor returns the replication factor of a shard that can have voters on a number of
// nodes. With a factor of three the meta shard has three or five:
// four voters tolerate no more failures than three.
func replicationFactor(id shard.ID, factor, nodes int) int {
	if id == shard.MetaID && factor >= meta.ReplicationFactor && nodes >= MetaReplicationFactor {
		return max(factor, MetaReplicationFactor)
	}
	return factor
}

// replicationFactor also considers pins and localities. reduced says that localities have lowered the factor.
func (p *Plan) replicationFactor(s *Shard, nodes int) (factor int, reduced bool) {
	if pin := p.pinOf(s); pin != nil {
		return pin.factor, false
	}
	factor = replicationFactor(s.Descriptor.ID, p.limits.ReplicationFactor, nodes)
	if factor > p.limits.ReplicationFactor && p.fewerSurviveMore(s) {
		return p.limits.ReplicationFactor, true
	}
	return factor, false
}

// VotersWanted is Limits.VotersWanted for the localities of the plan's nodes.
func (p *Plan) VotersWanted(s *Shard, nodes int) int {
	factor, _ := p.replicationFactor(s, nodes)
	return min(factor, nodes)
}
