package debug

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/output"
	"github.com/kiloraft/kiloraft/server"
)

const acceptLossWarning = "The store may lack acknowledged writes and votes. If its node counts towards a majority, these writes may be lost " +
	"in the whole cluster, and a cluster of several nodes may use revisions again."

func debugAcceptLossCommand(cc *cli.Context) *cobra.Command {
	var store string
	var yes bool
	cmd := &cobra.Command{
		Use:   "accept-loss --store DIR",
		Short: "Let a node start again on a store that is refused because it has lost writes",
		Long: "Let a node start again on a store that is refused because it has lost writes: an old snapshot of a disk, a copy, or a " +
			"damaged store. " + acceptLossWarning + "\n\n" +
			"A damaged WAL or manifest is cut off at the damage, with all later writes. The files as they were stay in the store's " +
			"folder damaged-1. A corrupt table is not repaired: the node ends again when a request or a compaction reads it, " +
			"which may be right after its start.\n\n" +
			"It is the last resort, for a cluster that has nothing better: a single node, or all nodes restored from snapshots of their " +
			"disks. Stop all nodes first, and start them together afterwards. A node that has run all the time finds the loss again.\n\n" +
			"While the other nodes have a majority, replace the node instead, and nothing is lost: start it with an empty store and " +
			"--join, and decommission its old ID.",
		Example: `  kiloraft debug accept-loss --store ./n1
  kiloraft debug accept-loss --store ./n2 --yes`,
		Args: cli.NoArguments,
		RunE: func(cmd *cobra.Command, _ []string) error { return acceptLoss(cmd.Context(), cc, store, yes) },
	}
	cli.IgnoreGlobalFlags(cmd, "timeout", "endpoints", "certs-dir", "user")
	cmd.Flags().StringVar(&store, "store", "", "`DIR` of the data of the stopped node, or its --data-dir")
	cmd.Flags().BoolVar(&yes, "yes", false, "do not ask for confirmation")
	return cmd
}

func acceptLoss(ctx context.Context, cc *cli.Context, store string, yes bool) error {
	store, err := cc.StoppedStorePath(store)
	if err != nil {
		return err
	}
	if store == "" {
		return cli.Usagef("--store is missing: the folder of the stopped node's data")
	}
	fmt.Fprintf(cc.Stderr, "%s\n\n", output.Wrap("WARNING: "+acceptLossWarning, cli.HelpWidth))
	if !yes && !cc.Confirmed(ctx, "accept", "to go on") {
		return errors.New("nothing was done: it was not confirmed")
	}
	id, damage, err := server.AcceptLoss(ctx, store)
	if err != nil {
		return err
	}
	if damage != "" {
		fmt.Fprintf(cc.Stderr, "%s.\n\n", output.Wrap(damage, cli.HelpWidth))
	}
	record := struct {
		Node   uint64 `json:"node"`
		Damage string `json:"damage,omitempty"`
	}{uint64(id.Node), damage}
	return cc.PrintLine(record, "the store is accepted as it is; start node %d", id.Node)
}
