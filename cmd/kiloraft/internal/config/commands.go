package config

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/clusterconfig"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/connection"
)

// Commands returns `config`.
func Commands(cc *cli.Context) []*cobra.Command {
	return []*cobra.Command{cli.Group("config", "Export the cluster's configuration, or apply it from a file",
		cli.ReadOnly(exportCommand(cc)), applyCommand(cc))}
}

func exportCommand(cc *cli.Context) *cobra.Command {
	return &cobra.Command{
		Use:   "export",
		Short: "Print the cluster's configuration as YAML",
		Long: "Print the cluster's settings, roles, users, limits, pins and kept shard boundaries as a file for " +
			"`kiloraft config apply`. The output contains no passwords or password hashes. It omits the settings that " +
			"nobody has set, and the boundaries that belong to limits.",
		Example: `  kiloraft config export >cluster.yaml
  kiloraft config export -o json`,
		Args: cli.NoArguments,
		RunE: cc.WaitOnCluster(func(ctx context.Context, c *connection.Conn, _ []string) error {
			state, err := remote{cc, c}.readState(ctx)
			if err != nil {
				return err
			}
			document := clusterconfig.Export(state)
			return cc.Print(document, document.WriteYAML)
		}),
	}
}
