package keys

import (
	"context"
	"encoding/json"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/kiloraft/kiloraft/api/describe"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/shard"
)

func kvScanCommand(cc *cli.Context) *cobra.Command {
	var o client.ScanOptions
	var at revisionFlag
	var prefix string
	cmd := &cobra.Command{
		Use:   "scan [START [END] | --prefix P]",
		Short: "List keys and values in key order",
		Long: "List the keys from START (inclusive) to END (exclusive), or all keys with a prefix, along with " +
			"their values. If you specify neither a range nor --prefix, all keys are listed. The result is a " +
			"consistent snapshot across all shards." + cli.KeyHelp,
		Example: `  kiloraft kv scan
  kiloraft kv scan --prefix user/ --limit 10 --reverse`,
		Args: cli.ArgumentNames(0, "START", "END"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if o.Limit < 0 {
				return cli.Usagef("--limit: it is %d and must not be below 0", o.Limit)
			}
			r, err := scanRange(args, prefix)
			if err != nil {
				return err
			}
			if err := at.check(); err != nil {
				return err
			}
			o.Start, o.End = r.start, r.end
			o.Revision, o.AnyReplica = at.revision, at.anyReplica
			if at.stale {
				o.Stale, o.At = true, &at.seen
			}
			return withClient(cmd.Context(), cc, "scan", func(ctx context.Context, c *client.Client) error {
				defer at.reportSeen(cc)
				return at.explain(cli.WithoutOperation(printScan(ctx, cc, c, o)))
			})
		},
	}
	cmd.Flags().StringVar(&prefix, "prefix", "", "list the keys with prefix `P`")
	cmd.Flags().IntVar(&o.Limit, "limit", 0, "list at most `N` keys (0 for no limit)")
	cmd.Flags().BoolVar(&o.Reverse, "reverse", false, "list keys in descending order")
	cmd.Flags().BoolVar(&o.KeysOnly, "keys-only", false, "print only the keys, without their values")
	at.addTo(cmd)
	return cmd
}

// scanRange returns the range to list. Whatever is left out or empty is no bound.
func scanRange(args []string, prefix string) (keyRange, error) {
	if prefix != "" && len(args) > 0 {
		return keyRange{}, cli.Usagef("pass START and END or --prefix, not both")
	}
	if prefix != "" {
		return parsePrefix(prefix)
	}
	bounds := [2]string{}
	copy(bounds[:], args)
	return parseRange(bounds[0], bounds[1])
}

// printScan writes each row when it arrives: a scan may be larger than memory. A scan that
// fails half-way leaves its JSON array open, so that no reader takes it for the whole.
func printScan(ctx context.Context, cc *cli.Context, c *client.Client, o client.ScanOptions) error {
	asJSON := cc.AsJSON()
	separator := "["
	for kv, err := range c.Scan(ctx, o) {
		if err != nil {
			return err
		}
		if asJSON {
			err = writeScanRecord(cc, separator, kv, o.KeysOnly)
			separator = ","
		} else {
			err = writeScanLine(cc, kv, o.KeysOnly)
		}
		if err != nil {
			return err
		}
	}
	if !asJSON {
		return nil
	}
	end := "\n]\n"
	if separator == "[" {
		end = "[]\n"
	}
	_, err := io.WriteString(cc.Stdout, end)
	return err
}

// newScanRecord returns the JSON output of a row.
func newScanRecord(kv client.KeyValue, keysOnly bool) any {
	r := newKeyValueRecord(kv)
	if keysOnly {
		r.Value, r.ValueBase64 = nil, nil
	}
	return r
}

func writeScanRecord(cc *cli.Context, separator string, kv client.KeyValue, keysOnly bool) error {
	b, err := json.Marshal(newScanRecord(kv, keysOnly))
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(cc.Stdout, "%s\n  %s", separator, b)
	return err
}

func writeScanLine(cc *cli.Context, kv client.KeyValue, keysOnly bool) error {
	line := shard.FormatUserKey(kv.Key)
	if !keysOnly {
		line += "\t" + valueText(cc, kv.Value)
	}
	_, err := fmt.Fprintln(cc.Stdout, line)
	return err
}

// valueText returns a value for a line of output.
func valueText(cc *cli.Context, value []byte) string {
	text := visibleText(value, "")
	if cc.IsTerminal(cc.Stdout) {
		return describe.Truncate(text, 100)
	}
	return text
}
