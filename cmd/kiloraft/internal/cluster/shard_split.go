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
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/shard"
)

func shardSplitCommand(cc *cli.Context) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "split ([ID | --key KEY] (--at KEY... | --middle) | --prefix P --into N)",
		Short: "Split a shard at keys or in its middle, or a prefix into equal parts",
		Long: "Split shards. No data is copied, and reads and writes continue during the split.\n\n" +
			"With --at, each split key becomes the first key of a new shard. If you specify neither ID nor --key, " +
			"each key splits the shard that contains it. With --middle, the shard is halved by its bytes. With " +
			"--prefix, the prefix gets a boundary at both ends, and is divided into parts of about equal bytes.\n\n" +
			"The boundaries are marked as kept, which means that placement never merges across them. This also " +
			"applies if a shard already starts at the key. Running the command again changes nothing, except that " +
			"ID --middle halves that shard each time.",
		Example: `  kiloraft shard split --at m
  kiloraft shard split 2 --at g --at n --at t --dry-run`,
	}
	splitKeys := cmd.Flags().StringArray("at", nil,
		"split at `KEY`, which becomes the first key of a new shard; can be repeated")
	middle := cmd.Flags().Bool("middle", false, "split the shard into two halves of about equal bytes")
	parsePrefix := addPrefixFlag(cmd, "divide the keys with prefix `P`; requires --into",
		"To split the whole keyspace, pass --at or --middle")
	into := cmd.Flags().Int("into", 0, "divide the prefix into `N` parts of about equal bytes")
	dryRun := cli.AddDryRunFlag(cmd)
	selector := addShardSelector(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		prefix, err := parsePrefix()
		selected, hasKeys, hasInto := selector.isSet(args), len(*splitKeys) > 0, cmd.Flags().Changed("into")
		switch {
		case err != nil:
			return err
		case (hasKeys && *middle) || (prefix != nil && (hasKeys || *middle)):
			return cli.Usagef("pass --at, --middle or --prefix, but only one of them")
		case prefix != nil && selected:
			return cli.Usagef("pass ID, --key or --prefix, but only one of them")
		case (prefix != nil) != hasInto:
			return cli.Usagef("--prefix and --into must be passed together")
		case hasInto && (*into < 1 || *into > partsMax):
			return cli.Usagef("--into is %d, but must be between 1 and %s", *into, words.Count(partsMax))
		case prefix != nil:
			return cc.WaitOnCluster(func(ctx context.Context, c *connection.Conn, _ []string) error {
				return splitPrefix(ctx, cc, c, prefix, *into, *dryRun)
			})(cmd, args)
		case *middle:
			id, key, err := selector.parse(args)
			if err != nil {
				return err
			}
			return cc.WaitOnCluster(func(ctx context.Context, c *connection.Conn, _ []string) error {
				return halveShard(ctx, cc, c, &kiloraftpb.PlanSplitRequest{Shard: id, Key: key}, *dryRun)
			})(cmd, args)
		case !hasKeys:
			return cli.Usagef("--at is missing: pass the first key of each new shard; there are also --middle and " +
				"--prefix")
		}
		return cc.WithCluster(cmd.Context(), func(ctx context.Context, c *connection.Conn) (err error) {
			request := &kiloraftpb.SplitShardRequest{DryRun: *dryRun}
			if request.Keys, err = keysOfFlag(*splitKeys); err != nil {
				return err
			}
			if request.Shard, err = selector.findID(ctx, c, args); err != nil {
				return err
			}
			response, err := connection.CallAdmin(ctx, c, kiloraftpb.AdminClient.SplitShard, request)
			if err != nil {
				return cli.FlagError(err) // all that is said of --at is about the keys themselves
			}
			return printSplits(cc, splitRecords(response, *dryRun))
		})
	}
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

func splitRecords(response *kiloraftpb.SplitShardResponse, dryRun bool) []splitRecord {
	return output.ConvertAll(response.GetSplits(), func(s *kiloraftpb.ShardSplit) splitRecord {
		left, right := s.GetParent(), s.GetChild()
		r := splitRecord{At: shard.FormatUserKey(s.GetKey()), Shard: left.GetId(), New: right.GetId(), DryRun: dryRun,
			Start: shard.FormatKey(left.GetStart()), End: shard.FormatKey(right.GetEnd())}
		if left == nil {
			r.Start = r.At
		}
		return r
	})
}

func printSplits(cc *cli.Context, records []splitRecord) error {
	var b strings.Builder
	for _, r := range records {
		b.WriteString(r.text() + "\n")
	}
	return cc.PrintText(records, b.String())
}
