package keys

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/shard"
)

// delRangeRecord is the JSON output of a delete-range.
type delRangeRecord struct {
	Start    string         `json:"start"`
	End      string         `json:"end"`
	Deleted  uint64         `json:"deleted"`
	Revision shard.Revision `json:"revision"` // of the delete, or of its last piece; 0: the range had no key
}

// delRangeForecast is the JSON output of a dry run.
type delRangeForecast struct {
	DryRun bool   `json:"dry_run"` // always true
	Start  string `json:"start"`
	End    string `json:"end"`
	Keys   uint64 `json:"keys"` // that would be deleted
}

// delRangeFlags say which keys are deleted, and how.
type delRangeFlags struct {
	prefix      string
	toEnd, all  bool
	dryRun, yes bool
	prefixGiven bool
}

func kvDelRangeCommand(cc *cli.Context) *cobra.Command {
	var f delRangeFlags
	cmd := &cobra.Command{
		Use:   "del-range (START END | START --to-end | --prefix P | --all)",
		Short: "Delete a range of keys",
		Long: "Delete the keys from START (inclusive) to END (exclusive), or all keys with a prefix, and print the " +
			"number of keys deleted. An empty START, END or prefix is rejected because it usually results from an " +
			"unset shell variable.\n\n" +
			"The deletion is atomic and happens at a single revision, regardless of the number of keys.\n\n" +
			"On a terminal, the command asks for confirmation before deleting more than 1,000 keys or an " +
			"open-ended range." + cli.KeyHelp,
		Example: `  kiloraft kv del-range --prefix user/ --dry-run
  kiloraft kv del-range logs/2024 logs/2025 -o json`,
		Args: cli.ArgumentNames(0, "START", "END"),
		RunE: func(cmd *cobra.Command, args []string) error {
			f.prefixGiven = cmd.Flags().Changed("prefix")
			r, err := f.keyRange(args)
			if err != nil {
				return err
			}
			operation := "del-range"
			if len(r.start) > 0 {
				operation = operationOn(operation, r.start)
			}
			return withClient(cmd.Context(), cc, operation, func(ctx context.Context, c *client.Client) error {
				if f.dryRun {
					return forecastDeleteRange(ctx, cc, c, r)
				}
				if !f.yes && cc.CanAsk() {
					if err := confirmDeleteRange(ctx, cc, c, r); err != nil {
						return err
					}
				}
				return deleteRange(ctx, cc, c, r)
			})
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&f.prefix, "prefix", "", "delete the keys with prefix `P`")
	flags.BoolVar(&f.toEnd, "to-end", false, "delete all keys greater than or equal to START")
	flags.BoolVar(&f.all, "all", false, "delete all keys")
	flags.BoolVar(&f.dryRun, "dry-run", false, "print the number of keys that would be deleted, without deleting them")
	cli.GiveVariables(cmd, "dry-run")
	flags.BoolVar(&f.yes, "yes", false, "skip the confirmation prompt")
	return cmd
}

// keyRange returns the range that the arguments and flags name. No bound is left out by
// accident: an empty one is refused.
func (f *delRangeFlags) keyRange(args []string) (keyRange, error) {
	const unset = "is empty; is a variable not set?"
	bounds := f.toEnd || len(args) > 0
	switch {
	case f.all && (f.prefixGiven || bounds) || f.prefixGiven && bounds || f.toEnd && len(args) == 2:
		return keyRange{}, cli.Usagef("pass START END, START --to-end, --prefix or --all, but only one of them")
	case f.all:
		return parseRange("", "")
	case f.prefixGiven && f.prefix == "":
		return keyRange{}, cli.Usagef("--prefix %s To delete all keys, pass --all", unset)
	case f.prefixGiven:
		return parsePrefix(f.prefix)
	case len(args) == 0:
		return keyRange{}, cli.Usagef("START is missing; there are also --prefix and --all")
	case args[0] == "":
		return keyRange{}, cli.Usagef(`START %s To delete from the first key on, write '\x00'; to delete all keys, pass --all`, unset)
	case f.toEnd:
		return parseRange(args[0], "")
	case len(args) == 1:
		return keyRange{}, cli.Usagef("END is missing; to delete all keys from START on, pass --to-end; " +
			"to delete those that begin with it, pass --prefix")
	case args[1] == "":
		return keyRange{}, cli.Usagef("END %s To delete all keys from START on, pass --to-end instead", unset)
	}
	return parseRange(args[0], args[1])
}

// countKeys returns the number of keys in a range.
func countKeys(ctx context.Context, cc *cli.Context, c *client.Client, r keyRange) (uint64, error) {
	meter := cc.StartMeter("counting keys")
	defer meter.Stop()
	keys, err := c.Count(ctx, r.start, r.end, 0)
	return uint64(keys), cli.WithoutOperation(err)
}

func forecastDeleteRange(ctx context.Context, cc *cli.Context, c *client.Client, r keyRange) error {
	keys, err := countKeys(ctx, cc, c, r)
	if err != nil {
		return err
	}
	record := delRangeForecast{true, shard.FormatUserKey(r.start), shard.FormatUserKey(r.end), keys}
	return cc.PrintLine(record, "dry run: would delete %s%s", words.Plural(keys, "key"), r.text)
}

// confirmDeleteRange asks the user before many keys are deleted, or a range that has no end. It
// fails unless they agree.
func confirmDeleteRange(ctx context.Context, cc *cli.Context, c *client.Client, r keyRange) error {
	const unasked = 1000 // keys that are deleted without a question
	keys, err := countKeys(ctx, cc, c, r)
	if err != nil || keys == 0 || keys <= unasked && len(r.end) > 0 {
		return err
	}
	fmt.Fprintf(cc.Stderr, "This deletes %s%s.\n", words.Plural(keys, "key"), r.text)
	if !cc.Confirmed(ctx, "delete", "to continue") {
		return errors.New("nothing was deleted: it was not confirmed")
	}
	return nil
}

func deleteRange(ctx context.Context, cc *cli.Context, c *client.Client, r keyRange) error {
	done, err := c.DeleteRange(ctx, r.start, r.end)
	if err != nil {
		return explainDeleteError(err, done)
	}
	text := fmt.Sprintf("deleted %s, at revision %d", words.Plural(done.Deleted, "key"), done.Revision)
	if done.Deleted == 0 {
		text = "deleted nothing: the range has no keys"
	}
	return cc.PrintLine(delRangeRecord{shard.FormatUserKey(r.start), shard.FormatUserKey(r.end), done.Deleted, done.Revision}, "%s", text)
}

// explainDeleteError adds to the error of a delete-range whether keys are left.
func explainDeleteError(err error, done client.DeleteRangeResult) error {
	err = cli.WithoutOperation(err)
	switch {
	case shard.RefusedInput(err) != shard.NoInput, done.Revision != 0: // refused, or only the count has failed
		return err
	case errors.Is(err, client.ErrUndetermined):
		return fmt.Errorf("%w; --dry-run shows whether keys are left", err)
	}
	return fmt.Errorf("%w; nothing was deleted", err)
}
