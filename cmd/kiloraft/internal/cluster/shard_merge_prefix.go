package cluster

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/connection"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/output"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/shard"
)

// prefixMergeRecord is the merge of a prefix as JSON.
type prefixMergeRecord struct {
	Before  uint64          `json:"shards_before"`
	After   uint64          `json:"shards_after"`
	Removed []string        `json:"removed"` // boundaries, in the order of their merges
	Staying []stayingRecord `json:"staying"`
	DryRun  bool            `json:"dry_run"`
}

type stayingRecord struct {
	At      string `json:"at"`
	Reason  string `json:"reason"`
	Blocked bool   `json:"blocked"` // by a condition that passes, such as a node that is down
}

// mergePrefix merges pairs of the prefix's shards until the nodes find no further one.
func mergePrefix(ctx context.Context, cc *cli.Context, c *connection.Conn, prefix []byte, dryRun bool) error {
	r := &prefixMergeRecord{DryRun: dryRun, Removed: []string{}}
	progress := cc.NewProgress()
	defer progress.Clear()
	for {
		request := &kiloraftpb.PrefixRequest{Prefix: prefix, DryRun: dryRun}
		response, err := connection.CallAdmin(ctx, c, kiloraftpb.AdminClient.MergePrefix, request)
		if err != nil {
			return err
		}
		r.Before = max(r.Before, response.GetShards())
		operations := response.GetOperations()
		if len(operations) == 0 {
			progress.Clear()
			return r.finish(cc, prefix, response)
		}
		later := max(len(response.GetRemovable())-len(operations), 0)
		err = awaitOperations(ctx, c, operations, func(running int) {
			progress.ShowRemaining("merging shards", uint64(later+running), "shards")
		})
		if err != nil {
			return fmt.Errorf("%w; to merge the rest, run the command again", err)
		}
		for _, op := range operations {
			if op.GetState() == operationDone {
				r.Removed = append(r.Removed, shard.FormatUserKey(op.GetBorder()))
			} else if op.GetState() != operationReplaced { // the next call shows what has become of that border
				return fmt.Errorf("%w; to merge the rest, run the command again", operationError(op))
			}
		}
	}
}

// finish prints the record with the last response. It fails if a boundary stays that is meant to go.
func (r *prefixMergeRecord) finish(cc *cli.Context, prefix []byte, last *kiloraftpb.MergePrefixResponse) error {
	r.After = last.GetShards() - uint64(len(last.GetRemovable()))
	r.Removed = append(r.Removed, output.ConvertAll(last.GetRemovable(), shard.FormatUserKey)...) // of a dry run
	r.Staying = output.ConvertAll(last.GetStaying(), func(b *kiloraftpb.StayingBorder) stayingRecord {
		return stayingRecord{shard.FormatUserKey(b.GetKey()), b.GetReason(), b.GetBlocked()}
	})
	var b strings.Builder
	for _, s := range r.Staying {
		fmt.Fprintf(&b, "the boundary at \"%s\" stays: %s\n", s.At, s.Reason)
	}
	blocked := slices.IndexFunc(r.Staying, func(s stayingRecord) bool { return s.Blocked })
	merge := fmt.Sprintf("the %s of %s into %s", words.Plural(r.Before, "shard"), prefixText(prefix),
		words.Count(r.After))
	switch {
	case r.After < r.Before && r.DryRun:
		fmt.Fprintln(&b, "dry run: would merge", merge)
	case r.After < r.Before:
		fmt.Fprintln(&b, "merged", merge)
	case blocked < 0:
		fmt.Fprintf(&b, "nothing to do: %s is in %s\n", prefixText(prefix), words.Plural(r.After, "shard"))
	}
	if err := cc.PrintText(r, b.String()); err != nil || blocked < 0 {
		return err
	}
	return fmt.Errorf("some shards cannot be merged now: %s", r.Staying[blocked].Reason)
}
