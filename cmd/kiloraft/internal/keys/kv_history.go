package keys

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
)

func kvHistoryCommand(cc *cli.Context) *cobra.Command {
	var limit int
	var at revisionFlag
	cmd := &cobra.Command{
		Use:   "history KEY",
		Short: "List the versions of a key",
		Long: "List the retained puts and deletes of a key, newest first. Each line contains the revision, the " +
			"event type (put or del), the key and the value, separated by tabs. A message on standard error " +
			"reports where the history is truncated. The exit code is 3 if no versions are retained." + cli.KeyHelp,
		Example: `  kiloraft kv history hello
  kiloraft kv history hello --limit 10 -o json`,
		Args: cli.ArgumentNames(1, "KEY"),
		RunE: func(cmd *cobra.Command, args []string) error {
			key, err := cli.ParseKey(args[0])
			if err != nil {
				return err
			}
			if limit < 0 {
				return cli.Usagef("--limit: it is %d and must not be below 0", limit)
			}
			o, operation := client.HistoryOptions{Revision: at.revision, Limit: limit}, operationOn("history", key)
			return withClient(cmd.Context(), cc, operation, func(ctx context.Context, c *client.Client) error {
				return at.explain(cli.WithoutOperation(printHistory(ctx, cc, c, key, o)))
			})
		},
	}
	cmd.Flags().IntVar(&limit, "limit", 0,
		"list at most `N` versions and report where the next page starts (0 for no limit)")
	cmd.Flags().Var(&at, "revision", "list only versions at or before revision `R`")
	return cmd
}

// printHistory writes each page when it arrives. The limit is that of all pages together.
func printHistory(ctx context.Context, cc *cli.Context, c *client.Client, key []byte, o client.HistoryOptions) error {
	page, err := c.History(ctx, key, o)
	switch {
	case err != nil:
		return err
	case len(page.Versions) == 0 && page.Compacted != 0:
		return cli.NotFoundf("no version is retained; %s", cutOffText(page.Compacted))
	case len(page.Versions) == 0:
		return client.ErrNotFound
	}
	at, separator := page.Revision, `{"versions":[`
	for {
		for i := range page.Versions {
			if err := printVersion(cc, separator, &page.Versions[i]); err != nil {
				return err
			}
			separator = ","
		}
		if page.Next == 0 || len(page.Versions) == o.Limit {
			return printEndOfHistory(cc, at, page)
		}
		o.Revision, o.Limit = page.Next, max(o.Limit-len(page.Versions), 0)
		if page, err = c.History(ctx, key, o); err != nil {
			return err
		}
	}
}

func printVersion(cc *cli.Context, separator string, version *client.Event) error {
	if !cc.AsJSON() {
		return writeEvent(cc, cc.Stdout, version)
	}
	record, _ := json.Marshal(newEventRecord(version)) // this type always encodes
	_, err := fmt.Fprintf(cc.Stdout, "%s\n  %s", separator, record)
	return err
}

func printEndOfHistory(cc *cli.Context, at client.Revision, last client.HistoryPage) (err error) {
	switch {
	case cc.AsJSON():
		const tail = "\n" + `],"revision":%d,"next":%d,"compacted":%d}` + "\n"
		_, err = fmt.Fprintf(cc.Stdout, tail, at, last.Next, last.Compacted)
	case last.Next != 0:
		_, err = fmt.Fprintf(cc.Stderr, "for older versions add --revision %d\n", last.Next)
	case last.Compacted != 0:
		_, err = fmt.Fprintln(cc.Stderr, cutOffText(last.Compacted))
	}
	return err
}

func cutOffText(compacted client.Revision) string {
	return fmt.Sprintf("the history is cut off: revisions below %d are compacted %s", compacted, retentionHint)
}
