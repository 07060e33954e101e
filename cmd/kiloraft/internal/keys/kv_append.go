package keys

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/shard"
)

func kvAppendCommand(cc *cli.Context) *cobra.Command {
	var suffixText string
	var put putFlags
	cmd := &cobra.Command{
		Use:   "append PREFIX VALUE",
		Short: "Put a value under a new key that contains its revision",
		Long: "Put VALUE under a new key and print the key. The key consists of PREFIX, the revision of the write, a " +
			"position and the --suffix, such as outbox/0000000000000000700-00000. The keys of a prefix sort in the " +
			"order of their commits, so a reader that scans after the last key that it has seen misses none. " +
			"Concurrent appends never conflict, and each is applied exactly once." + cli.KeyHelp,
		Example: `  kiloraft kv append outbox/ 'order 17 paid'
  kiloraft kv append log/ started --suffix /worker-3 --ttl 1h -o json`,
		Args:        cli.ArgumentNames(1, "PREFIX", "VALUE"),
		Annotations: map[string]string{cli.ValueAnnotation: "VALUE"},
		RunE: func(cmd *cobra.Command, args []string) error {
			prefix, err := txnKey(args[0])
			if err != nil {
				return cli.Usagef("PREFIX: %v", err)
			}
			suffix, err := txnSuffix(suffixText)
			if err != nil {
				return cli.Usagef("--suffix: %v", err)
			}
			value, expiry, err := put.read(cmd, cc, args[1:])
			if err != nil {
				return err
			}
			return withClient(cmd.Context(), cc, operationOn("append", prefix), func(ctx context.Context, c *client.Client) error {
				key, revision, err := c.Append(ctx, prefix, suffix, value, expiry)
				if err != nil {
					return err
				}
				text := shard.FormatUserKey(key)
				return cc.PrintLine(writeRecord{text, revision}, "%s", text)
			})
		},
	}
	cmd.Flags().StringVar(&suffixText, "suffix", "", "end the key with this `TEXT`")
	put.add(cmd, cc)
	return cmd
}
