package cluster

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"

	"github.com/kiloraft/kiloraft/api/describe"
	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/connection"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/output"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/shard"
)

// partsMax is the largest value of --into, which is the limit of the nodes.
const partsMax = 1000

// evenSplitRecord is a split by size as JSON.
type evenSplitRecord struct {
	Parts  []partRecord  `json:"parts"`
	Splits []splitRecord `json:"splits"` // at the boundaries that were not kept ones before
	DryRun bool          `json:"dry_run"`
}

type partRecord struct {
	Start string `json:"start"` // empty: unbounded
	End   string `json:"end"`
	Bytes uint64 `json:"bytes"` // an estimate
}

// splitEvenly asks a node for the keys that divide a prefix or a shard, and splits there. A call that is repeated at
// another endpoint so has the same keys.
func splitEvenly(
	ctx context.Context, cc *cli.Context, c *connection.Conn, q *kiloraftpb.PlanSplitRequest, dryRun bool,
) (*kiloraftpb.PlanSplitResponse, *evenSplitRecord, error) {
	meter := cc.StartMeter("measuring the keys")
	defer meter.Stop()
	plan, err := c.PlanSplit(ctx, q)
	if err != nil {
		return nil, nil, err
	}
	r := &evenSplitRecord{DryRun: dryRun, Splits: []splitRecord{}}
	r.Parts = output.ConvertAll(plan.GetParts(), func(p *kiloraftpb.SplitPart) partRecord {
		return partRecord{shard.FormatKey(p.GetStart()), shard.FormatKey(p.GetEnd()), p.GetBytes()}
	})
	for keys := range slices.Chunk(plan.GetKeys(), shard.SplitKeysMax) {
		meter.Show(output.ProgressUpdate{Text: "splitting", Done: uint64(len(r.Splits)),
			Total: uint64(len(plan.GetKeys())), Unit: "shards"})
		request := &kiloraftpb.SplitShardRequest{Keys: keys, DryRun: dryRun}
		response, err := connection.CallAdmin(ctx, c, kiloraftpb.AdminClient.SplitShard, request)
		if err != nil && len(r.Splits) > 0 && !dryRun {
			err = fmt.Errorf("%w; %d of %d splits are done, so run the command again", err, len(r.Splits),
				len(plan.GetKeys()))
		}
		if err != nil {
			return nil, nil, err
		}
		r.Splits = append(r.Splits, splitRecords(response, dryRun)...)
	}
	return plan, r, nil
}

func splitPrefix(
	ctx context.Context, cc *cli.Context, c *connection.Conn, prefix []byte, parts int, dryRun bool,
) error {
	_, r, err := splitEvenly(ctx, cc, c, &kiloraftpb.PlanSplitRequest{Prefix: prefix, Parts: uint64(parts)}, dryRun)
	switch {
	case err != nil:
		return err
	case len(r.Parts) == 0:
		return fmt.Errorf("%s has no keys, so it cannot be divided by size; load it first, or pass each split key "+
			"with --at", prefixText(prefix))
	}
	bySize := func(a, b partRecord) int { return cmp.Compare(a.Bytes, b.Bytes) }
	smallest, largest := slices.MinFunc(r.Parts, bySize).Bytes, slices.MaxFunc(r.Parts, bySize).Bytes
	if len(r.Parts) < parts {
		cc.PrintMessage("kiloraft: warning: the keys are too few or too large for %d parts; to split where there are "+
			"no keys yet, pass --at", parts)
	}
	size := words.Size(largest)
	if words.Size(smallest) != size {
		size = words.Size(smallest) + " to " + size
	}
	result := fmt.Sprintf("%s of about %s", words.Plural(len(r.Parts), "part"), size)
	if len(r.Splits) == 0 {
		return cc.PrintLine(r, "nothing to do: %s already has %s", prefixText(prefix), result)
	}
	return r.print(cc, fmt.Sprintf("%s into %s", prefixText(prefix), result))
}

func halveShard(
	ctx context.Context, cc *cli.Context, c *connection.Conn, q *kiloraftpb.PlanSplitRequest, dryRun bool,
) error {
	plan, r, err := splitEvenly(ctx, cc, c, q, dryRun)
	id := plan.GetShard()
	switch {
	case err != nil:
		return err
	case len(r.Parts) == 0:
		return fmt.Errorf("shard %d has no keys, so it has no middle; pass the split key with --at", id)
	case len(r.Parts) == 1:
		return cc.PrintLine(r, "nothing to do: shard %d has only one key, or keys that are too long to split at", id)
	case len(r.Splits) == 0:
		return cc.PrintLine(r, "nothing to do: shard %d is one half of the split at \"%s\"; to halve it again, run "+
			"`kiloraft shard split %d --middle`", id, r.Parts[1].Start, id)
	}
	return r.print(cc, fmt.Sprintf("shard %d at \"%s\"", id, r.Parts[1].Start))
}

// print prints the parts, and a line that says what was split.
func (r *evenSplitRecord) print(cc *cli.Context, what string) error {
	return cc.Print(r, func(w io.Writer) error {
		rows := output.ConvertAll(r.Parts, func(p partRecord) []string {
			return []string{describe.Bound(p.Start), describe.Bound(p.End), words.Size(p.Bytes)}
		})
		if err := output.WriteTable(w, []string{"START", "END", "DATA"}, rows); err != nil {
			return err
		}
		verb := "split"
		if r.DryRun {
			verb = "dry run: would split"
		}
		_, err := fmt.Fprintln(w, verb, what)
		return err
	})
}
