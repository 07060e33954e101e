package cluster

import (
	"github.com/spf13/cobra"

	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
)

// Commands returns the commands that show and change a cluster, in the order in which help lists them.
func Commands(cc *cli.Context) []*cobra.Command {
	return []*cobra.Command{
		statusCommand(cc),
		doctorCommand(cc),
		topCommand(cc),
		cli.Group("node", "List, drain and decommission nodes",
			nodeListCommand(cc), nodeShowCommand(cc), nodeDrainCommand(cc), nodeDecommissionCommand(cc)),
		cli.Group("shard", "List and split shards, move their replicas and leaders",
			shardListCommand(cc), shardShowCommand(cc), shardSplitCommand(cc), shardMoveCommand(cc), shardAddReplicaCommand(cc),
			shardRemoveReplicaCommand(cc), shardTransferLeaderCommand(cc), shardScatterCommand(cc)),
		cli.Group("ops", "List and cancel operations on shards and nodes",
			opsListCommand(cc), opsShowCommand(cc), opsCancelCommand(cc)),
		cli.Group("placement", "Pause, resume and explain automatic placement",
			placementPauseCommand(cc), placementResumeCommand(cc), placementExplainCommand(cc)),
		cli.Group("settings", "List and change the cluster's settings",
			settingsListCommand(cc), settingsGetCommand(cc), settingsSetCommand(cc)),
		cli.Group("upgrade", "Show and finalize an upgrade of the cluster", upgradeStatusCommand(cc), upgradeFinalizeCommand(cc)),
	}
}
