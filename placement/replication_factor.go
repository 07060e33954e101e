package placement

import "github.com/kiloraft/kiloraft/shard"

const (
	// ReplicationFactor is the default number of voters of a shard (Limits.ReplicationFactor).
	ReplicationFactor = 3
	// MetaReplicationFactor is the least number of voters of the meta shard if at least five nodes
	// serve. Without the meta shard nothing can be found or changed, so it tolerates more
	// failures.
	MetaReplicationFactor = 5
)

// VotersWanted is Limits.VotersWanted with the default replication factor.
func VotersWanted(id shard.ID, nodes int) int { return Limits{}.VotersWanted(id, nodes) }

// VotersWanted returns the number of voters that a shard should have on a number of nodes that
// serve.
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
	if id == shard.MetaID && factor >= ReplicationFactor && nodes >= MetaReplicationFactor {
		return max(factor, MetaReplicationFactor)
	}
	return factor
}

func (p *Plan) replicationFactor(id shard.ID, nodes int) int {
	return replicationFactor(id, p.limits.ReplicationFactor, nodes)
}
