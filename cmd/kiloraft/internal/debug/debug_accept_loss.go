package debug

import (
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/kiloraft/kiloraft/admin/recovery"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/output"
)

const acceptLossWarning = "The store may be missing acknowledged writes and votes. If its node becomes part of a " +
	"quorum, the entire cluster may lose those writes, and a multi-node cluster may reuse revisions."

func debugAcceptLossCommand(cc *cli.Context) *cobra.Command {
	var store string
	var yes bool
	cmd := &cobra.Command{
		Use:   "accept-loss --store DIR",
		Short: "Allow a node to start from a store that has lost writes",
		Long: "Allow a node to start from a store that was rejected because it has lost writes, such as an old " +
			"disk snapshot, a copy, or a damaged store. " + acceptLossWarning + "\n\n" +
			"A damaged WAL or manifest is truncated at the point of damage, which discards all later writes. " +
			"The original files are preserved in the store's damaged-1 directory. Corrupt tables are not " +
			"repaired: the node exits again as soon as a request or compaction reads one, possibly right after " +
			"startup.\n\n" +
			"Use this command only as a last resort, when the cluster has no better copy of the data: either " +
			"it consists of a single node, or all nodes were restored from disk snapshots. Stop all nodes " +
			"first, and start them together afterward. Any node that is left running will detect the loss " +
			"again.\n\n" +
			"If the other nodes still have quorum, replace the node instead, which loses no data. Start it " +
			"with an empty store and --join, and then decommission its old node ID.\n\n" +
			"The command contacts no cluster. With --context, it rejects a store that belongs to another cluster.",
		Example: `  kiloraft debug accept-loss --store ./n1
  kiloraft debug accept-loss --store ./n2 --yes`,
		Args: cli.NoArguments,
		RunE: func(cmd *cobra.Command, _ []string) error { return acceptLoss(cc, cmd, store, yes) },
	}
	cli.IgnoreGlobalFlags(cmd, "timeout", "certs-dir", "user")
	cmd.Flags().StringVar(&store, "store", "", "store `DIR` of the stopped node, or its --data-dir")
	cc.AddStoreKeyFlag(cmd, storeKeyUsage)
	cmd.Flags().BoolVar(&yes, "yes", false, "skip the confirmation prompt")
	return cmd
}

func acceptLoss(cc *cli.Context, cmd *cobra.Command, store string, yes bool) error {
	ctx := cmd.Context()
	store, err := cc.StoppedStorePath(store)
	if err != nil {
		return err
	}
	if store == "" {
		return cli.Usagef("--store is missing: set it to the data directory of the stopped node")
	}
	keys, err := readStoreKeys(cc, cmd, store)
	if err != nil {
		return err
	}
	if cc.ExpectsCluster() {
		id, err := recovery.PeekIdentity(store, keys...)
		if err != nil {
			return fmt.Errorf("cannot check the store against --context: %w; to skip the check, omit --context and "+
				"unset KILORAFT_CONTEXT", err)
		}
		if err := cc.CheckStoreCluster(id.Cluster); err != nil {
			return err
		}
	}
	fmt.Fprintf(cc.Stderr, "%s\n\n", output.Wrap("WARNING: "+acceptLossWarning, cli.HelpWidth))
	if !yes && !cc.Confirmed(ctx, "accept", "to continue") {
		return errors.New("nothing was done: it was not confirmed")
	}
	id, damage, err := recovery.AcceptLoss(ctx, store, keys...)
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
	return cc.PrintLine(record, "accepted the store in its current state; start node %d", id.Node)
}
