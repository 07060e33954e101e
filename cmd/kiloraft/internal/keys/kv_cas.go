package keys

import (
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/kiloraft/kiloraft/api/describe"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/shard"
)

// casFlags hold the condition of a compare-and-set.
type casFlags struct {
	value    string
	revision revisionFlag
	absent   bool
}

func kvCasCommand(cc *cli.Context) *cobra.Command {
	var f casFlags
	cmd := &cobra.Command{
		Use:   "cas KEY NEW (--if-value V | --if-revision R | --if-absent)",
		Short: "Set the value of a key if a condition is met (compare-and-set)",
		Long: "Atomically set a key to the value NEW if the key meets a condition, and print the revision of the " +
			"write. If the condition is not met, nothing is written and the exit code is 1. In that case, the " +
			"output of -o json includes the current value." + cli.KeyHelp,
		Example: `  kiloraft kv cas hello world --if-absent
  kiloraft kv cas hello again --if-value world -o json`,
		Args:        cli.ArgumentNames(2, "KEY", "NEW"),
		Annotations: map[string]string{cli.ValueAnnotation: "NEW"},
		RunE: func(cmd *cobra.Command, args []string) error {
			key, err := cli.ParseKey(args[0])
			if err != nil {
				return err
			}
			condition, text, err := f.condition(cmd)
			if err != nil {
				return err
			}
			return withClient(cmd.Context(), cc, operationOn("cas", key), func(ctx context.Context, c *client.Client) error {
				swap, err := c.CompareAndSwap(ctx, key, condition, []byte(args[1]))
				if err != nil {
					return err
				}
				swap.Current.Key = key
				if err := printSwap(cc, key, &swap); err != nil || swap.Swapped {
					return err
				}
				return fmt.Errorf("%s does not hold: %s; nothing was written", text, currentText(swap.Current))
			})
		},
	}
	cmd.Flags().StringVar(&f.value, "if-value", "", "write only if the key's current value is `V`, which can be empty")
	cmd.Flags().Var(&f.revision, "if-revision", "write only if the key exists and was last modified at revision `R`")
	cmd.Flags().BoolVar(&f.absent, "if-absent", false, "write only if the key does not exist")
	cli.GroupFlags(cmd, "Conditions (specify exactly one)", "if-value", "if-revision", "if-absent")
	return cmd
}

// condition returns the condition that the flags name, and its text for errors.
func (f *casFlags) condition(cmd *cobra.Command) (c client.Condition, text string, err error) {
	given := 0
	if cmd.Flags().Changed("if-value") {
		c, text = client.IfValue([]byte(f.value)), `--if-value "`+describe.Truncate(visibleText([]byte(f.value), ""), 60)+`"`
		given++
	}
	if cmd.Flags().Changed("if-revision") {
		c, text = client.IfRevision(f.revision.revision), fmt.Sprintf("--if-revision %d", f.revision.revision)
		given++
	}
	if f.absent {
		c, text = client.IfAbsent(), "--if-absent"
		given++
	}
	switch given {
	case 0:
		return c, "", cli.Usagef("a condition is missing: --if-value, --if-revision or --if-absent")
	case 1:
		return c, text, nil
	}
	return c, "", cli.Usagef("pass only one condition: --if-value, --if-revision or --if-absent")
}

// swapRecord is the JSON output of a compare-and-set that has written.
type swapRecord struct {
	Key       string         `json:"key"`
	Succeeded bool           `json:"succeeded"`
	Revision  shard.Revision `json:"revision"`
}

// noSwapRecord is the JSON output if the condition did not hold.
type noSwapRecord struct {
	Key       string          `json:"key"`
	Succeeded bool            `json:"succeeded"`
	Current   *keyValueRecord `json:"current"` // null: the key has no value
}

// printSwap prints the outcome. If nothing was written, that is a JSON document or nothing: the
// text is in the error.
func printSwap(cc *cli.Context, key []byte, swap *client.SwapResult) error {
	name := shard.FormatUserKey(key)
	if swap.Swapped {
		return cc.PrintLine(swapRecord{name, true, swap.Revision}, "revision %d", swap.Revision)
	}
	record := noSwapRecord{Key: name}
	if swap.Current.Revision != 0 {
		current := newKeyValueRecord(swap.Current)
		record.Current = &current
	}
	return cc.Print(record, func(io.Writer) error { return nil })
}

// currentText returns what the key has now. It names the revision and not the value, which may be
// long or secret.
func currentText(kv client.KeyValue) string {
	if kv.Revision == 0 {
		return "the key has no value"
	}
	return fmt.Sprintf("the key has a value written at revision %d", kv.Revision)
}
