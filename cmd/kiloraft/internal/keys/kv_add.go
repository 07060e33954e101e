package keys

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/internal/input"
	"github.com/kiloraft/kiloraft/shard"
)

func kvAddCommand(cc *cli.Context) *cobra.Command {
	var ttl string
	var lease leaseFlag
	cmd := &cobra.Command{
		Use:   "add KEY [DELTA]",
		Short: "Add to a counter atomically",
		Long: "Add DELTA to the counter at KEY and print the sum. DELTA defaults to 1, and can be negative. " +
			"Concurrent adds never conflict, and each is applied exactly once.\n\n" +
			"A counter is a decimal 64-bit integer stored as text, so you can also read it with `kv get` and set it " +
			"with `kv put`. A missing key counts as 0, and gets the --ttl or --lease, while an existing key keeps its own. " +
			"If the key has any other value or the sum would overflow, nothing is written and the exit code is 1." +
			cli.KeyHelp,
		Example: `  kiloraft kv add requests/alice --ttl 1m
  kiloraft kv add stock/17 -5 -o json`,
		Args:        cli.ArgumentNames(1, "KEY", "DELTA"),
		Annotations: map[string]string{cli.ValueAnnotation: "DELTA"},
		RunE: func(cmd *cobra.Command, args []string) error {
			key, err := cli.ParseKey(args[0])
			if err != nil {
				return err
			}
			delta, err := parseDelta(append(args, "1")[1])
			if err != nil {
				return cli.Usagef("%v", err)
			}
			expiry, err := expiryOption(cmd, ttl, lease.id)
			if err != nil {
				return err
			}
			return withClient(cmd.Context(), cc, operationOn("add", key), func(ctx context.Context, c *client.Client) error {
				sum, revision, err := c.Add(ctx, key, delta, expiry)
				if err != nil {
					return err
				}
				return cc.PrintLine(addRecord{shard.FormatUserKey(key), sum, revision}, "%d", sum)
			})
		},
	}
	cmd.Flags().Var(&lease, "lease", "if the add creates the key, attach it to the lease with this `ID`")
	cmd.Flags().StringVar(&ttl, "ttl", "", "if the add creates the key, delete it after `DURATION`, up to 2s or 2% late")
	return cmd
}

// addRecord is the JSON output of an add.
type addRecord struct {
	Key      string         `json:"key"`
	Sum      int64          `json:"sum"`
	Revision shard.Revision `json:"revision"`
}

func parseDelta(text string) (int64, error) {
	n, err := input.ParseInteger(text)
	if err != nil || !n.IsInt64() {
		return 0, fmt.Errorf("DELTA %.40q must be a whole number that fits 64 bits, like 1, -5 or 10k", text)
	}
	return n.Int64(), nil
}
