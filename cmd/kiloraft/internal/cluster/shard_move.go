package cluster

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/connection"
	"github.com/kiloraft/kiloraft/shard"
)

func shardMoveCommand(cc *cli.Context) *cobra.Command {
	return changeReplicasCommand(cc, &cobra.Command{
		Use:   "move [ID | --key KEY] --from NODE --to NODE",
		Short: "Move a shard replica to another node",
		Long: "Move a shard replica to another node. The new replica is added and catches up before the old " +
			"replica is removed. If the old replica is the leader, leadership is transferred first. The shard " +
			"remains available throughout.\n\n" +
			"The replica is not pinned to its new node: " + replicasMoveText + pinHelp + waitHelp,
		Example: `  kiloraft shard move 2 --from 3 --to 4
  kiloraft shard move --key hello --from 1 --to 4 --dry-run`,
	}, true, true)
}

func shardAddReplicaCommand(cc *cli.Context) *cobra.Command {
	return changeReplicasCommand(cc, &cobra.Command{
		Use:   "add-replica [ID | --key KEY] --to NODE",
		Short: "Add a shard replica to a node",
		Long: "Add a voting replica of a shard to a node that does not already hold one, even if this exceeds the " +
			"configured number of replicas. If you have set placement.replicas, placement removes the extra " +
			"replica again unless it is paused. Otherwise, the replica stays until you run `kiloraft shard " +
			"remove-replica`." + waitHelp,
		Example: `  kiloraft shard add-replica 2 --to 4
  kiloraft shard add-replica --key hello --to 4`,
	}, false, true)
}

func shardRemoveReplicaCommand(cc *cli.Context) *cobra.Command {
	return changeReplicasCommand(cc, &cobra.Command{
		Use:   "remove-replica [ID | --key KEY] --from NODE",
		Short: "Remove a shard replica from a node",
		Long: "Remove a shard replica and its data from a node. The request is rejected if the remaining replicas " +
			"could not form a quorum, or if so few would remain that placement would add a replica again." + waitHelp,
		Example: `  kiloraft shard remove-replica 2 --from 4
  kiloraft shard remove-replica --key hello --from 4`,
	}, true, false)
}

// changeReplicasCommand completes a command that changes the replicas of a shard: with --from
// if it removes one, with --to if it adds one.
func changeReplicasCommand(cc *cli.Context, cmd *cobra.Command, removes, adds bool) *cobra.Command {
	var source, target uint64
	dryRun := cli.AddDryRunFlag(cmd)
	if removes {
		cmd.Flags().Uint64Var(&source, "from", 0, "ID of the `NODE` to remove the replica from")
	}
	if adds {
		cmd.Flags().Uint64Var(&target, "to", 0, "ID of the `NODE` to add the replica to")
	}
	selector := addShardSelector(cmd)
	cmd.RunE = cc.WaitOnCluster(func(ctx context.Context, c *connection.Conn, args []string) error {
		switch {
		case removes && source == 0:
			return cli.Usagef("--from is missing: pass the node to remove the replica from; see `kiloraft shard show`")
		case adds && target == 0:
			return cli.Usagef("--to is missing: pass the node to place the replica on; see `kiloraft node list`")
		case source == target:
			return cli.Usagef("--from and --to are both node %d", source)
		}
		s, err := selector.find(ctx, c, args)
		if err != nil {
			return err
		}
		id := s.GetDescriptor_().GetId()
		response, err := connection.CallAdmin(ctx, c, kiloraftpb.AdminClient.ChangeReplicas,
			&kiloraftpb.ChangeReplicasRequest{Shard: id, SourceNode: source, TargetNode: target, DryRun: *dryRun})
		if err != nil {
			return aboutShard(id, err)
		}
		if err := finishOperation(ctx, cc, c, response, *dryRun, replicasChangedText(id, source, target)); err != nil || *dryRun || !removes || !adds {
			return err
		}
		change := manualChange{s.GetDescriptor_(), shard.NodeID(source), shard.NodeID(target)}
		if note := rebalancingNote(ctx, c, change); note != "" {
			cc.PrintMessage("note: %s", note)
		}
		return nil
	})
	return cmd
}

// aboutShard puts the shard in front of an error that does not name it.
func aboutShard(id uint64, err error) error {
	if strings.Contains(err.Error(), fmt.Sprintf("shard %d", id)) {
		return err
	}
	return fmt.Errorf("shard %d: %w", id, err)
}

// replicasChangedText returns what has changed, in words. A source or target of 0 is none.
func replicasChangedText(shard, source, target uint64) string {
	switch {
	case source == 0:
		return fmt.Sprintf("shard %d now has a replica on node %d", shard, target)
	case target == 0:
		return fmt.Sprintf("shard %d no longer has a replica on node %d", shard, source)
	}
	return fmt.Sprintf("the replica of shard %d has moved from node %d to node %d", shard, source, target)
}

func shardTransferLeaderCommand(cc *cli.Context) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "transfer-leader [ID | --key KEY] --to NODE",
		Short: "Transfer a shard's leadership to another node",
		Long: "Transfer a shard's leadership to its replica on another node, and wait until that replica becomes " +
			"the leader.\n\n" +
			"The leader is not pinned to its new node: " + leadersMoveText + pinHelp,
		Example: `  kiloraft shard transfer-leader 2 --to 3
  kiloraft shard transfer-leader --key hello --to 1`,
	}
	target := cmd.Flags().Uint64("to", 0, "ID of the `NODE` to transfer leadership to")
	dryRun := cli.AddDryRunFlag(cmd)
	selector := addShardSelector(cmd)
	cmd.RunE = cc.RunOnCluster(func(ctx context.Context, c *connection.Conn, args []string) error {
		if *target == 0 {
			return cli.Usagef("--to is missing: pass the node that should become the leader; see `kiloraft shard show`")
		}
		s, err := selector.find(ctx, c, args)
		if err != nil {
			return err
		}
		id := s.GetDescriptor_().GetId()
		response, err := connection.CallAdmin(ctx, c, kiloraftpb.AdminClient.TransferLeader, &kiloraftpb.TransferLeaderRequest{Shard: id, TargetNode: *target, DryRun: *dryRun})
		switch {
		case err != nil:
			return aboutShard(id, err)
		case *dryRun:
			return printForecast(cc, response.GetForecast())
		}
		note := rebalancingNote(ctx, c, manualChange{before: s.GetDescriptor_(), target: shard.NodeID(*target)})
		if note != "" {
			defer cc.PrintMessage("note: %s", note)
		}
		record := struct {
			ID      uint64 `json:"id"`
			Leader  uint64 `json:"leader"`
			Term    uint64 `json:"term"`
			MayMove bool   `json:"may_move_again"` // placement balances leaders
		}{id, response.GetLeaderNode(), response.GetTerm(), note != ""}
		return cc.PrintLine(record, "node %d leads shard %d in term %d", record.Leader, record.ID, record.Term)
	})
	return cmd
}
