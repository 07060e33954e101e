package debug

import (
	"github.com/spf13/cobra"

	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
)

// Command returns `debug`.
func Command(cc *cli.Context) *cobra.Command {
	return cli.Group("debug", "Inspect keys, compare replicas, recover shards and collect diagnostics",
		cli.ReadOnly(debugKeyCommand(cc)), debugRecoverCommand(cc), debugAcceptLossCommand(cc),
		debugRestoreCommand(cc), debugCheckCommand(cc), cli.ReadOnly(debugBundleCommand(cc)))
}
