package cluster

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/shard"
)

// addPrefixFlag adds --prefix to a command that changes shards. The result returns the prefix, or nil without the flag.
// An empty prefix is refused with the advice, because it usually comes from a variable that is not set.
func addPrefixFlag(cmd *cobra.Command, usage, advice string) func() ([]byte, error) {
	text := cmd.Flags().String("prefix", "", usage)
	return func() ([]byte, error) {
		switch {
		case !cmd.Flags().Changed("prefix"):
			return nil, nil
		case *text == "":
			return nil, cli.Usagef("--prefix is empty; is a variable not set? %s", advice)
		}
		return cli.ParseKey(*text)
	}
}

func prefixText(prefix []byte) string {
	return fmt.Sprintf("prefix \"%s\"", shard.FormatUserKey(prefix))
}
