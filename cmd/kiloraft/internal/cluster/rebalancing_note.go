package cluster

import (
	"context"
	"time"

	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/connection"
	"github.com/kiloraft/kiloraft/placement/catalog"
)

// Placement does not remember what an operator has moved, and may undo it within seconds.
const (
	leadersMoveText = "placement balances leaders, and may move this one away again within seconds; run `kiloraft placement pause` to stop " +
		"all automatic changes, or `kiloraft node drain` to keep leaders off one node"
	replicasMoveText = "placement balances replicas, and may move them again within seconds; to prevent that, run `kiloraft settings set " + catalog.PlacementRebalance + " false`"
)

// rebalancingTimeout bounds the question for the settings. The command has done its work by then.
const rebalancingTimeout = 2 * time.Second

// rebalancing reports whether placement moves leaders and replicas by itself. If the settings cannot be read it
// reports the defaults.
func rebalancing(ctx context.Context, c *connection.Conn) (leaders, replicas bool) {
	ctx, cancel := context.WithTimeout(ctx, rebalancingTimeout)
	defer cancel()
	list, _ := c.ListSettings(ctx)
	values := map[string]string{}
	for _, s := range list.GetSettings() {
		values[s.GetName()] = s.GetValue()
	}
	leaders = values[catalog.PlacementPaused] != "true"
	return leaders, leaders && values[catalog.PlacementRebalance] != "false"
}
