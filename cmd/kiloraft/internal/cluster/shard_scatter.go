package cluster

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/connection"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/output"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/meta/pins"
	"github.com/kiloraft/kiloraft/network/retry"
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
			"The command waits for shards that placement is still moving, and fails if a shard that cannot move " +
			"keeps the prefix from being spread. " +
			"Pinned shards move only among the nodes of their pin." + waitHelp,
		Example: `  kiloraft shard scatter 2
  kiloraft shard scatter --dry-run
  kiloraft shard scatter --timeout 10m -o json`,
	}
	parsePrefix := addPrefixFlag(cmd, "scatter the shards that can contain keys with prefix `P`",
		"To scatter all shards, leave it out")
	dryRun := cli.AddDryRunFlag(cmd)
	selector := addShardSelector(cmd)
	cmd.RunE = cc.WaitOnCluster(func(ctx context.Context, c *connection.Conn, args []string) error {
		switch prefix, err := parsePrefix(); {
		case err != nil:
			return err
		case prefix != nil && selector.isSet(args):
			return cli.Usagef("pass ID, --key or --prefix, but only one of them")
		case prefix != nil:
			return scatterPrefix(ctx, cc, c, &kiloraftpb.PrefixRequest{Prefix: prefix, DryRun: *dryRun})
		}
		id, err := selector.findID(ctx, c, args)
		if err != nil {
			return err
		}
		request := &kiloraftpb.ScatterShardsRequest{Shard: id, DryRun: *dryRun}
		response, err := connection.CallAdmin(ctx, c, kiloraftpb.AdminClient.ScatterShards, request)
		if err != nil {
			return err
		}
		if !*dryRun {
			if err := waitForScatter(ctx, cc, c, response.GetOperations()); err != nil {
				return err
			}
		}
		return finishScatter(cc, response.GetOperations(), response, *dryRun)
	})
	return cmd
}

// scatterPrefix repeats the scatter of a prefix for as long as it has to leave out shards and can move others.
func scatterPrefix(ctx context.Context, cc *cli.Context, c *connection.Conn, request *kiloraftpb.PrefixRequest) error {
	var ended []*kiloraftpb.Operation
	for {
		response, err := beginScatterOfPrefix(ctx, cc, c, request)
		if err != nil {
			return err
		}
		if ended == nil {
			notePins(ctx, cc, c, request.Prefix)
		}
		operations := response.GetOperations()
		if request.DryRun {
			return finishScatter(cc, operations, response, true)
		}
		if err := waitForScatter(ctx, cc, c, operations); err != nil {
			return err
		}
		ended = append(ended, operations...)
		if len(response.GetRefused()) == 0 || len(operations) == 0 || scatterFailure(operations) != nil {
			return finishScatter(cc, ended, response, false)
		}
	}
}

// beginScatterOfPrefix waits while placement is changing the only shards whose move would help.
func beginScatterOfPrefix(
	ctx context.Context, cc *cli.Context, c *connection.Conn, request *kiloraftpb.PrefixRequest,
) (*kiloraftpb.ScatterShardsResponse, error) {
	for said := false; ; said = true {
		asked := time.Now()
		response, err := connection.CallAdmin(ctx, c, kiloraftpb.AdminClient.ScatterPrefix, request)
		if _, changing := errors.AsType[*shard.NotReadyError](err); !changing {
			return response, err
		}
		if !said {
			cc.PrintMessage("waiting, because %v", err)
		}
		if end := retry.Sleep(ctx, max(c.PollPause(time.Since(asked)), operationPollInterval)); end != nil {
			return nil, fmt.Errorf("%w, and the prefix is not spread yet: %v", end, err)
		}
	}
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

// waitForScatter waits until all operations have ended, and updates them.
func waitForScatter(ctx context.Context, cc *cli.Context, c *connection.Conn, operations []*kiloraftpb.Operation) error {
	progress := cc.NewProgress()
	defer progress.Clear()
	return awaitOperations(ctx, c, operations, func(running int) {
		progress.ShowRemaining("scattering shards", uint64(running), "shards")
	})
}

// finishScatter prints the operations, and the shards that the last response has left out. It fails if an operation has
// not ended well, or if that response has left out shards and moved none.
func finishScatter(
	cc *cli.Context, operations []*kiloraftpb.Operation, last *kiloraftpb.ScatterShardsResponse, dryRun bool,
) error {
	for _, refusal := range last.GetRefused() {
		fmt.Fprintf(cc.Stderr, "shard %d stays where it is: %s\n", refusal.GetId(), refusal.GetText())
	}
	if refused := len(last.GetRefused()); refused > 0 && len(last.GetOperations()) == 0 {
		return fmt.Errorf("%s cannot be scattered now; see `kiloraft placement explain`",
			words.Plural(refused, "shard"))
	}
	if err := printScatter(cc, operations, dryRun); err != nil || dryRun {
		return err
	}
	return scatterFailure(operations)
}

func scatterFailure(operations []*kiloraftpb.Operation) error {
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
