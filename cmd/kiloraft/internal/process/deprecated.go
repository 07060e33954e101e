//lint:file-ignore SA1019 This file keeps a deprecated flag.

package process

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/server"
)

func addInitialShardsFlag(start *cobra.Command, c *server.Config) {
	start.Flags().IntVar(&c.InitialShards, "initial-shards", 0,
		"bootstrap a cluster with `N` shards whenever the store is empty and --join is unset, even after a disk "+
			"loss; use \"kiloraft init\" instead")
	cli.GroupFlags(start, "Deprecated", "initial-shards")
}

// checkInitialShards checks --initial-shards, and warns of it. It warns at every start, because the harm comes at a later one.
func checkInitialShards(cc *cli.Context, start *cobra.Command, c *server.Config) error {
	if !start.Flags().Changed("initial-shards") {
		return nil
	}
	if c.InitialShards < 1 || c.InitialShards > maxInitialShards {
		return cli.Usagef("--initial-shards: must be between 1 and %d, got %d", maxInitialShards, c.InitialShards)
	}
	warning := "--initial-shards is deprecated: it creates a new, empty cluster whenever the store is empty, so a supervisor that restarts this node " +
		"after its disk was lost creates a second cluster; remove the flag, and create a cluster once with `kiloraft init --shards N`"
	if len(c.Join) > 0 {
		warning = "--initial-shards is deprecated, and has no effect with --join; remove it"
	}
	fmt.Fprintf(cc.Stderr, "kiloraft: warning: %s\n", cc.NameVariables(warning))
	return nil
}
