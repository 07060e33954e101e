package keys

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/internal/words"
)

type lsFlags struct {
	delimiter, start string
	limit            int
	at               revisionFlag
}

func kvLsCommand(cc *cli.Context) *cobra.Command {
	var f lsFlags
	cmd := &cobra.Command{
		Use:   "ls [PREFIX]",
		Short: "List one level of keys, like a directory listing",
		Long: "List the entries one level below PREFIX. Each entry is either a key or a prefix that ends at the " +
			"next delimiter. The result is a consistent snapshot. The running time depends on the number of " +
			"entries listed, not on the number of keys below them." + cli.KeyHelp,
		Example: `  kiloraft kv ls /registry/
  kiloraft kv ls user: --delimiter : --limit 100`,
		Args: cli.ArgumentNames(0, "PREFIX"),
		RunE: func(cmd *cobra.Command, args []string) error {
			o, err := f.options(args)
			if err != nil {
				return err
			}
			return withClient(cmd.Context(), cc, "ls", func(ctx context.Context, c *client.Client) error {
				defer f.at.reportSeen(cc)
				return f.at.explain(cli.WithoutOperation(printChildren(ctx, cc, c, o, f.limit)))
			})
		},
	}
	cmd.Flags().StringVar(&f.delimiter, "delimiter", "/", "`TEXT` that separates the levels of a key")
	cmd.Flags().IntVar(&f.limit, "limit", 0,
		"list at most `N` entries and report where the next page starts (0 for no limit)")
	cmd.Flags().StringVar(&f.start, "start", "", "start the listing at `KEY`")
	f.at.addTo(cmd)
	return cmd
}

func (f *lsFlags) options(args []string) (o client.ListOptions, err error) {
	o = client.ListOptions{Revision: f.at.revision, AnyReplica: f.at.anyReplica, At: new(client.Revision)}
	if f.at.stale {
		o.Stale, o.At = true, &f.at.seen
	}
	if len(args) > 0 {
		if o.Prefix, err = cli.ParseKey(args[0]); err != nil {
			return o, err
		}
	}
	if o.Delimiter, err = cli.ParseKey(f.delimiter); err != nil {
		return o, fmt.Errorf("--delimiter: %w", err)
	}
	if o.Start, err = cli.ParseKey(f.start); err != nil {
		return o, fmt.Errorf("--start: %w", err)
	}
	switch {
	case len(o.Delimiter) == 0:
		return o, cli.Usagef("--delimiter must not be empty; `kiloraft kv scan --keys-only` lists all levels")
	case f.limit < 0:
		return o, cli.Usagef("--limit: it is %d and must not be below 0", f.limit)
	}
	return o, f.at.check()
}

// childRecord is a child as JSON.
type childRecord struct {
	Key      string `json:"key"`
	IsPrefix bool   `json:"is_prefix"`
}

// childrenHead begins the JSON of a list.
const childrenHead = `{"children":[`

// printChildren writes each child when it arrives, as printScan does.
func printChildren(ctx context.Context, cc *cli.Context, c *client.Client, o client.ListOptions, limit int) error {
	listed, separator := 0, childrenHead
	for child, err := range c.List(ctx, o) {
		key := client.FormatKey(child.Key)
		switch {
		case err != nil:
			return err
		case limit > 0 && listed == limit:
			return printEndOfList(cc, listed, *o.At, key)
		case cc.AsJSON():
			record, _ := json.Marshal(childRecord{key, child.IsPrefix}) // this type always encodes
			_, err = fmt.Fprintf(cc.Stdout, "%s\n  %s", separator, record)
		default:
			_, err = fmt.Fprintln(cc.Stdout, key)
		}
		if err != nil {
			return err
		}
		listed, separator = listed+1, ","
	}
	return printEndOfList(cc, listed, *o.At, "")
}

// printEndOfList takes the start of the next page, or "".
func printEndOfList(cc *cli.Context, listed int, at client.Revision, next string) (err error) {
	switch {
	case cc.AsJSON():
		head := "\n"
		if listed == 0 {
			head = childrenHead
		}
		quoted, _ := json.Marshal(next) // a string always encodes
		_, err = fmt.Fprintf(cc.Stdout, `%s],"revision":%d,"next":%s}`+"\n", head, at, quoted)
	case next != "":
		_, err = fmt.Fprintf(cc.Stderr, "for the next page add --revision %d --start %s\n", at, words.ShellQuote(next))
	}
	return err
}
