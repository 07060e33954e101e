package cluster

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/connection"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/output"
)

func shardScatterCommand(cc *cli.Context) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "scatter [ID | --key KEY]",
		Short: "Redistribute the replicas and leaders of one or all shards",
		Long: "Choose new nodes for the replicas and leader of one shard, or of all user shards. Replicas are " +
			"spread as widely as node localities allow, with data and load balanced across nodes. Within these " +
			"constraints, nodes are chosen at random. Moving a replica copies its data to the new node." + waitHelp,
		Example: `  kiloraft shard scatter 2
  kiloraft shard scatter --dry-run
  kiloraft shard scatter --timeout 10m -o json`,
	}
	dryRun := cli.AddDryRunFlag(cmd)
	selector := addShardSelector(cmd)
	cmd.RunE = cc.WaitOnCluster(func(ctx context.Context, c *connection.Conn, args []string) error {
		id, err := selector.findID(ctx, c, args)
		if err != nil {
			return err
		}
		response, err := connection.CallAdmin(ctx, c, kiloraftpb.AdminClient.ScatterShards, &kiloraftpb.ScatterShardsRequest{Shard: id, DryRun: *dryRun})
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

// waitForScatter waits until all operations have ended, and prints them. It fails if one of
// them has not ended well.
func waitForScatter(ctx context.Context, cc *cli.Context, c *connection.Conn, operations []*kiloraftpb.Operation) error {
	running := map[uint64]int{} // by ID: index in operations
	for i, op := range operations {
		running[op.GetId()] = i
	}
	progress := cc.NewProgress()
	defer progress.Clear()
	answered := time.Now()
	stopped := func(cause error) error {
		return fmt.Errorf("%w, but %d operations are still running; track them with `kiloraft ops list`", cause,
			len(running))
	}
	pause := operationPollInterval
	for len(running) > 0 {
		progress.ShowRemaining("scattering shards", uint64(len(running)), "shards")
		select {
		case <-ctx.Done():
			return stopped(ctx.Err())
		case <-time.After(pause):
		}
		asked := time.Now()
		response, err := c.ListOperations(ctx)
		pause = max(c.PollPause(time.Since(asked)), operationPollInterval)
		switch {
		case err == nil:
			answered = time.Now()
			updateOperations(operations, running, response.GetOperations())
		case ctx.Err() == nil && time.Since(answered) >= c.Timeout:
			return stopped(err)
		}
	}
	progress.Clear()
	if err := printScatter(cc, operations, false); err != nil {
		return err
	}
	for _, op := range operations {
		if op.GetState() != operationDone {
			return fmt.Errorf("operation %d on shard %d is %s: %s", op.GetId(), op.GetShard(), op.GetState(), op.GetReason())
		}
	}
	return nil
}

// updateOperations copies the latest state into operations, and removes those that have ended
// from running. The cluster lists the last operation of each shard: one that is not listed was
// replaced by a later one.
func updateOperations(operations []*kiloraftpb.Operation, running map[uint64]int, latest []*kiloraftpb.Operation) {
	listed := map[uint64]bool{}
	for _, op := range latest {
		i, ok := running[op.GetId()]
		if !ok {
			continue
		}
		listed[op.GetId()] = true
		operations[i] = op
		if op.GetState() != operationRunning {
			delete(running, op.GetId())
		}
	}
	for id, i := range running {
		if !listed[id] {
			operations[i].State, operations[i].Reason = "replaced", "a later operation on the shard has taken its place"
			delete(running, id)
		}
	}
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
