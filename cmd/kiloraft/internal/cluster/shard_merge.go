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

func shardMergeCommand(cc *cli.Context) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "merge (--at KEY | --prefix P)",
		Short: "Merge two adjacent shards, or the shards of a prefix",
		Long: "Merge the two shards that meet at a key, even if the boundary was created manually. The shard that " +
			"ends at the key absorbs the shard that starts there. If the shards are on different nodes, the " +
			"smaller shard is moved first.\n\n" +
			"With --prefix, all boundaries within the prefix are removed, as far as the setting split.size allows. " +
			"Those at its ends stay.\n\n" +
			"Reads and writes continue during the merge, although requests to the absorbed shard pause briefly. If " +
			"the merge fails, both shards are left unchanged." + waitHelp,
		Example: `  kiloraft shard merge --at @ --dry-run
  kiloraft shard merge --at '\x80'`,
		Args: cli.NoArguments,
	}
	at := cmd.Flags().StringArray("at", nil,
		"start `KEY` of the shard to absorb, as shown by \"shard list\" (use -o json there to see long keys in "+
			"full)")
	parsePrefix := addPrefixFlag(cmd, "merge the shards that can contain keys with prefix `P`",
		"To let placement merge all shards, run `kiloraft shard unsplit --all`")
	dryRun := cli.AddDryRunFlag(cmd)
	cmd.RunE = cc.WaitOnCluster(func(ctx context.Context, c *connection.Conn, _ []string) error {
		switch prefix, err := parsePrefix(); {
		case err != nil:
			return err
		case prefix != nil && len(*at) > 0:
			return cli.Usagef("pass --at or --prefix, not both")
		case prefix != nil:
			return mergePrefix(ctx, cc, c, prefix, *dryRun)
		case len(*at) == 0:
			return cli.Usagef("--at is missing: pass the boundary to remove, " +
				"a key from the START column of `kiloraft shard list`; there is also --prefix")
		case len(*at) > 1:
			return cli.Usagef("--at was passed %d times, but a merge removes only one boundary; "+
				"run the command once for each, or pass --prefix", len(*at))
		}
		key, err := cli.ParseKey((*at)[0])
		if err != nil {
			return err
		}
		response, err := connection.CallAdmin(ctx, c, kiloraftpb.AdminClient.MergeShards, &kiloraftpb.MergeShardsRequest{Key: key, DryRun: *dryRun})
		if err != nil {
			return cli.FlagError(err)
		}
		if !*dryRun {
			if _, err := awaitOperation(ctx, cc, c, response.GetOperation()); err != nil {
				return err
			}
		}
		record := newMergeRecord(response)
		return cc.PrintText(record, record.text())
	})
	return cmd
}

// mergeRecord is a merge as JSON.
type mergeRecord struct {
	At        string         `json:"at"`
	Shard     uint64         `json:"shard"` // the left one, which remains
	Absorbed  uint64         `json:"absorbed_shard"`
	Start     string         `json:"start"` // of the merged shard; empty: unbounded
	End       string         `json:"end"`
	Bytes     uint64         `json:"bytes"`     // of the merged shard, an estimate
	Changes   []changeRecord `json:"changes"`   // that bring the replicas together
	Waits     []string       `json:"waits"`     // what the merge waits for at first
	Operation uint64         `json:"operation"` // 0: a dry run
	DryRun    bool           `json:"dry_run"`
}

func newMergeRecord(r *kiloraftpb.MergeShardsResponse) mergeRecord {
	left, right := r.GetLeft(), r.GetRight()
	return mergeRecord{At: shard.FormatKey(right.GetStart()), Shard: left.GetId(), Absorbed: right.GetId(),
		Start: shard.FormatKey(left.GetStart()), End: shard.FormatKey(right.GetEnd()), Bytes: r.GetBytes(),
		Changes: output.ConvertAll(r.GetForecast().GetChanges(), newChangeRecord), Waits: append([]string{}, r.GetForecast().GetWaits()...),
		Operation: r.GetOperation().GetId(), DryRun: r.GetOperation() == nil}
}

func (r *mergeRecord) text() string {
	merge := fmt.Sprintf("shards %d and %d at \"%s\": shard %d", r.Shard, r.Absorbed, r.At, r.Shard)
	result := fmt.Sprintf("[%s, %s) with about %s\n", describe.Bound(r.Start), describe.Bound(r.End), words.Size(r.Bytes))
	if !r.DryRun {
		return "merged " + merge + " has " + result
	}
	var b strings.Builder
	b.WriteString("dry run: nothing was changed; the command would\n")
	for _, c := range r.Changes {
		b.WriteString("  " + c.text() + "\n")
	}
	b.WriteString("  merge " + merge + " then has " + result)
	for _, text := range r.Waits {
		b.WriteString("at first it would be " + text + "\n")
	}
	return b.String()
}

func shardUnsplitCommand(cc *cli.Context) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "unsplit (--at KEY... | --all)",
		Short: "Allow placement to merge shards across kept boundaries",
		Long: "Allow placement to merge shards across kept boundaries. A boundary is kept, or protected from " +
			"automatic merges, if it was created by `kiloraft shard split` or `kiloraft init --shards`.\n\n" +
			"This command does not merge shards itself. Placement merges them once both have been small and " +
			"lightly loaded for the duration of the merge.after setting. To protect a boundary again, run " +
			"`kiloraft shard split`.",
		Example: `  kiloraft shard unsplit --at @
  kiloraft shard unsplit --all --dry-run`,
		Args: cli.NoArguments,
	}
	at := cmd.Flags().StringArray("at", nil, "release the boundary at `KEY`, the start key of a shard; can be repeated")
	all := cmd.Flags().Bool("all", false, "release all kept boundaries")
	dryRun := cli.AddDryRunFlag(cmd)
	cmd.RunE = cc.RunOnCluster(func(ctx context.Context, c *connection.Conn, _ []string) error {
		switch {
		case *all && len(*at) > 0:
			return cli.Usagef("pass --at or --all, not both")
		case !*all && len(*at) == 0:
			return cli.Usagef("--at or --all is missing: pass the boundaries that placement may remove, from the START column of `kiloraft shard list`")
		}
		keys, err := keysOfFlag(*at)
		if err != nil {
			return err
		}
		response, err := connection.CallAdmin(ctx, c, kiloraftpb.AdminClient.UnsplitShards, &kiloraftpb.UnsplitShardsRequest{Keys: keys, All: *all, DryRun: *dryRun})
		if err != nil {
			return cli.FlagError(err)
		}
		return printBorders(cc, response.GetBorders(), *dryRun)
	})
	return cmd
}

// borderRecord is a border that shard unsplit has made mergeable, as JSON.
type borderRecord struct {
	At      string `json:"at"`
	Shard   uint64 `json:"shard"` // that starts there
	WasKept bool   `json:"was_kept"`
	DryRun  bool   `json:"dry_run"`
}

func (r *borderRecord) text() string {
	border := fmt.Sprintf("the boundary at \"%s\", where shard %d starts", r.At, r.Shard)
	switch {
	case !r.WasKept:
		return border + ", was not kept"
	case r.DryRun:
		return "dry run: would let placement remove " + border
	}
	return "placement may remove " + border
}

func printBorders(cc *cli.Context, borders []*kiloraftpb.Border, dryRun bool) error {
	records := output.ConvertAll(borders, func(b *kiloraftpb.Border) borderRecord {
		return borderRecord{At: shard.FormatUserKey(b.GetKey()), Shard: b.GetShard(), WasKept: b.GetWasKept(), DryRun: dryRun}
	})
	var b strings.Builder
	if len(records) == 0 {
		b.WriteString("nothing to do: no boundary is kept\n")
	}
	for _, r := range records {
		b.WriteString(r.text() + "\n")
	}
	return cc.PrintText(records, b.String())
}
