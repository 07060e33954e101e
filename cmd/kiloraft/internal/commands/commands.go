package commands

import (
	"context"
	"slices"

	"github.com/spf13/cobra"

	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/backups"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/benchmark"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cluster"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/config"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/contexts"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/debug"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/keys"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/process"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/standbys"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/users"
	"github.com/kiloraft/kiloraft/server"
)

// All returns all commands, in the order in which help lists them. `start` runs its node with runServer.
func All(cc *cli.Context, runServer func(context.Context, server.Config) error) []*cobra.Command {
	return slices.Concat(process.Commands(cc, runServer), keys.Commands(cc), cluster.Commands(cc), users.Commands(cc),
		config.Commands(cc), backups.Commands(cc), []*cobra.Command{
			standbys.Command(cc),
			keys.ImportCommand(cc), benchmark.Command(cc), process.CertCommand(cc), contexts.Command(cc),
			debug.Command(cc), cli.ReadOnly(process.VersionCommand(cc))})
}
