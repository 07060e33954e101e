package cluster

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/connection"
)

// Commands returns the commands that show and change a cluster, in the order in which help lists them.
func Commands(cc *cli.Context) []*cobra.Command {
	return []*cobra.Command{
		cli.ReadOnly(statusCommand(cc)),
		cli.ReadOnly(doctorCommand(cc)),
		cli.ReadOnly(topCommand(cc)),
		cli.Group("node", "List, drain and decommission nodes",
			cli.ReadOnly(nodeListCommand(cc)), cli.ReadOnly(nodeShowCommand(cc)), nodeDrainCommand(cc),
			nodeDecommissionCommand(cc)),
		cli.Group("shard", "List, split and merge shards, and move their replicas and leaders",
			cli.ReadOnly(shardListCommand(cc)), cli.ReadOnly(shardShowCommand(cc)), shardSplitCommand(cc),
			shardMergeCommand(cc), shardUnsplitCommand(cc),
			shardMoveCommand(cc), shardAddReplicaCommand(cc), shardRemoveReplicaCommand(cc), shardTransferLeaderCommand(cc), shardScatterCommand(cc)),
		cli.Group("ops", "List and cancel shard and node operations",
			cli.ReadOnly(opsListCommand(cc)), cli.ReadOnly(opsShowCommand(cc)), opsCancelCommand(cc)),
		cli.Group("placement", "Pin prefixes to nodes, and pause, resume and explain automatic placement",
			placementPinCommand(cc), placementUnpinCommand(cc), cli.ReadOnly(placementPinsCommand(cc)),
			placementPauseCommand(cc), placementResumeCommand(cc), cli.ReadOnly(placementExplainCommand(cc))),
		cli.Group("settings", "List and change cluster settings",
			cli.ReadOnly(settingsListCommand(cc)), cli.ReadOnly(settingsGetCommand(cc)), settingsSetCommand(cc),
			settingsResetCommand(cc)),
		cli.Group("limit", "Manage storage quotas and rate limits for prefixes and users", limitSetCommand(cc),
			cli.ReadOnly(limitListCommand(cc)), limitRemoveCommand(cc)),
		cli.Group("upgrade", "Monitor and finalize a cluster upgrade", cli.ReadOnly(upgradeStatusCommand(cc)),
			upgradeFinalizeCommand(cc)),
	}
}

// withID gives run the ID that is the command's argument. what and list are those of cli.ParseID.
func withID(what, list string, run func(context.Context, *connection.Conn, uint64) error) func(context.Context, *connection.Conn, []string) error {
	return func(ctx context.Context, c *connection.Conn, args []string) error {
		id, err := cli.ParseID(args[0], what, list)
		if err != nil {
			return err
		}
		return run(ctx, c, id)
	}
}
