package cluster

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/kiloraft/kiloraft/api/describe"
	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/connection"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/output"
	"github.com/kiloraft/kiloraft/shard"
)

func shardSplitCommand(cc *cli.Context) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "split [ID | --key KEY] --at KEY...",
		Short: "Split a shard at one or more keys",
		Long: "Split a shard at one or more keys. Each split key becomes the first key of a new shard. If you " +
			"specify neither ID nor --key, each key splits the shard that contains it. No data is copied, and " +
			"reads and writes continue during the split.\n\n" +
			"The boundaries are marked as kept, which means that placement never merges across them. This also " +
			"applies if a shard already starts at the key, so you can run the command again.",
		Example: `  kiloraft shard split --at m
  kiloraft shard split 2 --at g --at n --at t --dry-run`,
	}
	splitKeys := cmd.Flags().StringArray("at", nil,
		"split at `KEY`, which becomes the first key of a new shard; can be repeated")
	dryRun := cli.AddDryRunFlag(cmd)
	selector := addShardSelector(cmd)
	cmd.RunE = cc.RunOnCluster(func(ctx context.Context, c *connection.Conn, args []string) error {
		if len(*splitKeys) == 0 {
			return cli.Usagef("--at is missing: pass the first key of each new shard")
		}
		keys, err := keysOfFlag(*splitKeys)
		if err != nil {
			return err
		}
		request := &kiloraftpb.SplitShardRequest{Keys: keys, DryRun: *dryRun}
		if request.Shard, err = selector.findID(ctx, c, args); err != nil {
			return err
		}
		response, err := connection.CallAdmin(ctx, c, kiloraftpb.AdminClient.SplitShard, request)
		if err != nil {
			return cli.FlagError(err) // all that is said of --at is about the keys themselves
		}
		return printSplits(cc, response, *dryRun)
	})
	return cmd
}

// keysOfFlag returns the keys of a repeated flag.
func keysOfFlag(texts []string) (keys [][]byte, err error) {
	for _, text := range texts {
		key, err := cli.ParseKey(text)
		if err != nil {
			return nil, err
		}
		keys = append(keys, key)
	}
	return keys, nil
}

// splitRecord is a split as JSON.
type splitRecord struct {
	At     string `json:"at"`
	Shard  uint64 `json:"shard"`     // the shard that was split; 0: it had been split there before
	New    uint64 `json:"new_shard"` // 0: a dry run
	Start  string `json:"start"`     // of the shard before the split
	End    string `json:"end"`       // of the shard before the split
	DryRun bool   `json:"dry_run"`
}

// text describes the split.
func (r *splitRecord) text() string {
	end := describe.Bound(r.End)
	switch {
	case r.DryRun && r.Shard == 0:
		return fmt.Sprintf("dry run: shard %d already starts at \"%s\"; would keep that boundary", r.New, r.At)
	case r.DryRun:
		return fmt.Sprintf("dry run: would split shard %d at \"%s\": a new shard would cover [%s, %s)", r.Shard, r.At, r.At, end)
	case r.Shard == 0:
		return fmt.Sprintf("shard %d already starts at \"%s\"; that boundary is kept", r.New, r.At)
	}
	return fmt.Sprintf("split shard %d at \"%s\": new shard %d covers [%s, %s)", r.Shard, r.At, r.New, r.At, end)
}

func printSplits(cc *cli.Context, response *kiloraftpb.SplitShardResponse, dryRun bool) error {
	records := output.ConvertAll(response.GetSplits(), func(s *kiloraftpb.ShardSplit) splitRecord {
		left, right := s.GetParent(), s.GetChild()
		r := splitRecord{At: shard.FormatUserKey(s.GetKey()), Shard: left.GetId(), New: right.GetId(), DryRun: dryRun,
			Start: shard.FormatKey(left.GetStart()), End: shard.FormatKey(right.GetEnd())}
		if left == nil {
			r.Start = r.At
		}
		return r
	})
	var b strings.Builder
	for _, r := range records {
		b.WriteString(r.text() + "\n")
	}
	return cc.PrintText(records, b.String())
}
