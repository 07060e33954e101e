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
	"github.com/kiloraft/kiloraft/internal/describe"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/shard"
)

func shardMergeCommand(cc *cli.Context) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "merge --at KEY",
		Short: "Merge the two shards that meet at a key",
		Long: "Merge the two shards that meet at a key, also if an operator chose that border. The shard before the key absorbs the one that starts " +
			"there. If they are on different nodes, the smaller one moves first. Reads and writes continue; those of the absorbed shard " +
			"wait for a moment. A merge that fails leaves both shards as they were." + waitHelp,
		Example: `  kiloraft shard merge --at @ --dry-run
  kiloraft shard merge --at '\x80'`,
		Args: cli.NoArguments,
	}
	at := cmd.Flags().StringArray("at", nil, "the first `KEY` of the shard that is absorbed; shard list shows it, and with -o json also a long one")
	dryRun := cli.AddDryRunFlag(cmd)
	cmd.RunE = cc.WaitOnCluster(func(ctx context.Context, c *connection.Conn, _ []string) error {
		switch {
		case len(*at) == 0:
			return cli.Usagef("--at is missing: the border to remove, a key from the column START of `kiloraft shard list`")
		case len(*at) > 1:
			return cli.Usagef("--at is given %d times, and a merge removes one border; run the command once for each", len(*at))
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
		Short: "Let placement merge across kept borders",
		Long: "Let placement merge across kept borders. A border is kept if `kiloraft shard split` or `kiloraft init --shards` chose it, or if it is " +
			"older than cluster version 6. The command merges nothing itself: placement does, once the shards on both sides have been small " +
			"and cold for the setting merge.after. `kiloraft shard split` keeps a border again.",
		Example: `  kiloraft shard unsplit --at @
  kiloraft shard unsplit --all --dry-run`,
		Args: cli.NoArguments,
	}
	at := cmd.Flags().StringArray("at", nil, "the first `KEY` of a shard; may be repeated")
	all := cmd.Flags().Bool("all", false, "all kept borders")
	dryRun := cli.AddDryRunFlag(cmd)
	cmd.RunE = cc.RunOnCluster(func(ctx context.Context, c *connection.Conn, _ []string) error {
		switch {
		case *all && len(*at) > 0:
			return cli.Usagef("give --at or --all, not both")
		case !*all && len(*at) == 0:
			return cli.Usagef("--at or --all is missing: the borders that placement may remove, from the column START of `kiloraft shard list`")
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
	border := fmt.Sprintf("the border at \"%s\", where shard %d starts", r.At, r.Shard)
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
		b.WriteString("nothing to do: no border is kept\n")
	}
	for _, r := range records {
		b.WriteString(r.text() + "\n")
	}
	return cc.PrintText(records, b.String())
}
