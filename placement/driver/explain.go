package driver

import (
	"github.com/kiloraft/kiloraft/placement"
	"github.com/kiloraft/kiloraft/shard"
)

// Explain returns why a shard, or a node, is as it is and why nothing is done about it. One of id
// and node is 0. done gets nil if the driver is stopped, or does not know the shard or node yet.
func (d *Driver) Explain(id shard.ID, node shard.NodeID, done func(lines []string)) {
	d.queue.Submit(func() {
		if d.leadership.term == 0 || d.plan == nil {
			done(nil)
			return
		}
		if node != 0 {
			done(d.plan.ExplainNode(node))
			return
		}
		s := d.shards.byID[id]
		if s == nil {
			done(nil)
			return
		}
		lines := d.plan.ExplainShard(&s.Shard, d.rebalancingBlocked(d.plan))
		if s.steps.failure != "" {
			lines = append(lines, "the last attempt failed: "+s.steps.failure)
		}
		done(lines)
	})
}

// rebalancingBlocked reports whether some shard needs something that goes before rebalancing.
func (d *Driver) rebalancingBlocked(p *placement.Plan) bool {
	for _, s := range d.shards.sorted {
		if p.BlocksRebalancing(&s.Shard) {
			return true
		}
	}
	return false
}
