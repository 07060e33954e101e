package cluster

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/connection"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/output"
	"github.com/kiloraft/kiloraft/placement/pins"
	"github.com/kiloraft/kiloraft/shard"
)

func shardScatterCommand(cc *cli.Context) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "scatter [ID | --key KEY | --prefix P]",
		Short: "Redistribute the replicas and leaders of one shard, a prefix or all shards",
		Long: "Choose new nodes for the replicas and leader of one shard, or of all user shards. Replicas are " +
			"spread as widely as node localities allow, with data and load balanced across nodes. Within these " +
			"constraints, nodes are chosen at random. Moving a replica copies its data to the new node.\n\n" +
			"With --prefix, only the shards of that prefix move, and only if that spreads them more evenly. " +
			"Pinned shards move only among the nodes of their pin." + waitHelp,
		Example: `  kiloraft shard scatter 2
  kiloraft shard scatter --dry-run
  kiloraft shard scatter --timeout 10m -o json`,
	}
	parsePrefix := addPrefixFlag(cmd, "scatter the shards that can contain keys with prefix `P`",
		"To scatter all shards, leave it out")
	dryRun := cli.AddDryRunFlag(cmd)
	selector := addShardSelector(cmd)
	begin := func(ctx context.Context, c *connection.Conn, args []string) (*kiloraftpb.ScatterShardsResponse, error) {
		switch prefix, err := parsePrefix(); {
		case err != nil:
			return nil, err
		case prefix != nil && selector.isSet(args):
			return nil, cli.Usagef("pass ID, --key or --prefix, but only one of them")
		case prefix != nil:
			request := &kiloraftpb.PrefixRequest{Prefix: prefix, DryRun: *dryRun}
			response, err := connection.CallAdmin(ctx, c, kiloraftpb.AdminClient.ScatterPrefix, request)
			if err == nil {
				notePins(ctx, cc, c, prefix)
			}
			return response, explainOldNode(err)
		}
		id, err := selector.findID(ctx, c, args)
		if err != nil {
			return nil, err
		}
		request := &kiloraftpb.ScatterShardsRequest{Shard: id, DryRun: *dryRun}
		return connection.CallAdmin(ctx, c, kiloraftpb.AdminClient.ScatterShards, request)
	}
	cmd.RunE = cc.WaitOnCluster(func(ctx context.Context, c *connection.Conn, args []string) error {
		response, err := begin(ctx, c, args)
		if err != nil {
			return err
		}
		for _, refusal := range response.GetRefused() {
			fmt.Fprintf(cc.Stderr, "shard %d stays where it is: %s\n", refusal.GetId(), refusal.GetText())
		}
		if *dryRun {
			return printScatter(cc, response.GetOperations(), true)
		}
		return waitForScatter(ctx, cc, c, response.GetOperations())
	})
	return cmd
}

// notePins names the pins that limit the scatter of a prefix. The command has begun its work, so an error is ignored.
func notePins(ctx context.Context, cc *cli.Context, c *connection.Conn, prefix []byte) {
	ctx, cancel := context.WithTimeout(ctx, rebalancingTimeout)
	defer cancel()
	request := &kiloraftpb.ListPinsRequest{WithoutStatus: true}
	set, _ := pins.FromResponse(connection.CallCluster(ctx, c, kiloraftpb.ClusterClient.ListPins, request))
	named := map[int]bool{}
	set.Parts((&pins.Pin{Prefix: string(prefix)}).Span(), func(i int, _ shard.Span) {
		if pin := set.All()[i]; !named[i] {
			named[i] = true
			fmt.Fprintf(cc.Stderr, "%s is pinned to %s, and its shards stay there\n", pin.Subject(), pin.Where())
		}
	})
}

// waitForScatter waits until all operations have ended, and prints them. It fails if one of
// them has not ended well.
func waitForScatter(ctx context.Context, cc *cli.Context, c *connection.Conn, operations []*kiloraftpb.Operation) error {
	progress := cc.NewProgress()
	err := awaitOperations(ctx, c, operations, func(running int) {
		progress.ShowRemaining("scattering shards", uint64(running), "shards")
	})
	progress.Clear()
	if err != nil {
		return err
	}
	if err := printScatter(cc, operations, false); err != nil {
		return err
	}
	for _, op := range operations {
		if op.GetState() != operationDone {
			return operationError(op)
		}
	}
	return nil
}

func printScatter(cc *cli.Context, operations []*kiloraftpb.Operation, dryRun bool) error {
	record := struct {
		DryRun     bool              `json:"dry_run"`
		Operations []operationRecord `json:"operations"`
	}{dryRun, output.ConvertAll(operations, newOperationRecord)}
	if dryRun {
		for i := range record.Operations {
			record.Operations[i].State, record.Operations[i].Progress = "planned", ""
		}
	}
	var b strings.Builder
	if len(record.Operations) == 0 {
		b.WriteString("nothing to do: no shard would move\n")
	}
	for _, r := range record.Operations {
		fmt.Fprintf(&b, "%s: %s\n", r.description, r.State)
	}
	return cc.PrintText(record, b.String())
}
