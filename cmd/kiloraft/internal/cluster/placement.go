package cluster

import (
	"context"
	"strings"

	"github.com/spf13/cobra"

	"github.com/kiloraft/kiloraft/api/describe"
	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/connection"
)

func placementPauseCommand(cc *cli.Context) *cobra.Command {
	return &cobra.Command{
		Use:   "pause",
		Short: "Pause automatic placement",
		Long: "Pause automatic placement. While it is paused, there are " +
			describe.Paused + ". Changes that are already in progress run to " +
			"completion, and you can still start operations manually.",
		Example: `  kiloraft placement pause
  kiloraft placement pause -o json`,
		Args: cli.NoArguments,
		RunE: setPlacementPaused(cc, "true", "placement is paused; operations that you start manually still run"),
	}
}

func placementResumeCommand(cc *cli.Context) *cobra.Command {
	return &cobra.Command{
		Use:   "resume",
		Short: "Resume automatic placement",
		Long: "Resume automatic placement, which splits and merges shards, replaces dead nodes, and rebalances " +
			"replicas and leaders.",
		Example: `  kiloraft placement resume
  kiloraft placement resume -o json`,
		Args: cli.NoArguments,
		RunE: setPlacementPaused(cc, "false", "placement is resumed"),
	}
}

// setPlacementPaused returns the RunE of a command that changes the setting placement.paused.
func setPlacementPaused(cc *cli.Context, value, doneText string) func(*cobra.Command, []string) error {
	return cc.RunOnCluster(func(ctx context.Context, c *connection.Conn, _ []string) error {
		response, err := connection.CallAdmin(ctx, c, kiloraftpb.AdminClient.SetSetting, &kiloraftpb.SetSettingRequest{Name: "placement.paused", Value: value})
		if err != nil {
			return err
		}
		return cc.PrintLine(newSettingRecord(response.GetSetting()), "%s", doneText)
	})
}

// explanationRecord is the JSON output of placement explain.
type explanationRecord struct {
	Shard uint64   `json:"shard"` // 0: about a node, or about all shards
	Node  uint64   `json:"node"`
	Lines []string `json:"lines"`
}

func placementExplainCommand(cc *cli.Context) *cobra.Command {
	var r explanationRecord
	var key string
	cmd := &cobra.Command{
		Use:   "explain [--shard ID | --key KEY | --node ID]",
		Short: "Explain replica placement decisions",
		Long: "Explain the placement of a shard's or a node's replicas, including what is missing and what the " +
			"cluster is doing about it. For a shard, the output also explains why the shard is not being split or " +
			"merged with its neighbors. Without flags, the command reports on every shard that needs a change.",
		Example: `  kiloraft placement explain --shard 2
  kiloraft placement explain --node 3`,
		Args: cli.NoArguments,
	}
	cmd.Flags().Uint64Var(&r.Shard, "shard", 0, "explain the shard with this `ID`")
	cmd.Flags().StringVar(&key, "key", "", "explain the shard that contains `KEY`")
	cmd.Flags().Uint64Var(&r.Node, "node", 0, "explain the node with this `ID`")
	cmd.RunE = cc.RunOnCluster(func(ctx context.Context, c *connection.Conn, _ []string) error {
		byKey := cmd.Flags().Changed("key")
		switch {
		case r.Shard != 0 && r.Node != 0:
			return cli.Usagef("pass --shard or --node, not both")
		case byKey && (r.Shard != 0 || r.Node != 0):
			return cli.Usagef("pass --key, --shard or --node, but only one of them")
		case byKey:
			s, err := FindShardByKey(ctx, c, key)
			if err != nil {
				return err
			}
			r.Shard = s.GetDescriptor_().GetId()
		}
		response, err := c.ExplainPlacement(ctx, r.Shard, r.Node)
		if err != nil {
			return err
		}
		r.Lines = append([]string{}, response.GetLines()...)
		var b strings.Builder
		for _, line := range r.Lines {
			b.WriteString(line + "\n")
		}
		return cc.PrintFolded(r, b.String(), 2)
	})
	return cmd
}
