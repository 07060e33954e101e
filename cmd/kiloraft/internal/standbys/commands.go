package standbys

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/kiloraft/kiloraft/api/describe/backupstatus"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/connection"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/migrate/etcdimport"
	"github.com/kiloraft/kiloraft/node/standbykeeper"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/standby"
)

// Command returns `kiloraft standby`.
func Command(cc *cli.Context) *cobra.Command {
	return cli.Group("standby", "Replicate an etcd or Kiloraft cluster to a standby, and fail over to it",
		runCommand(cc), cli.ReadOnly(statusCommand(cc)), cli.ReadOnly(verifyCommand(cc)), promoteCommand(cc))
}

func runCommand(cc *cli.Context) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "run",
		Short: "Replicate the source cluster until the standby is promoted",
		Long: "Copy the source cluster's keys, leases and users to the standby, preserving revisions, and then " +
			"replicate changes continuously. Set --endpoints to a cluster created with `kiloraft init " +
			"--standby`.\n\n" +
			"Keys that the source has pinned to a locality stay there. The command copies their pins before it " +
			"writes them, and fails if the standby does not have that locality, unless you pass --skip-pins.\n\n" +
			"Run this command close to the standby. The process is stateless and resumes from the standby's " +
			"replication position. If you run a second process, it takes over when the first fails. If the source " +
			"has reverted to an earlier state, the command exits with code 1, and the standby keeps its keys.",
		Example: "  kiloraft standby run --from 127.0.0.1:2379",
		Args:    cli.NoArguments,
	}
	from, level := addSourceFlags(cc, cmd), "info"
	trusted := cmd.Flags().Uint64("trust-source-at", 0,
		"follow a source that may have lost writes, discarding those writes from the standby too; applies only if "+
			"the standby is at this `POSITION`")
	skipV2Keys := cmd.Flags().Bool("skip-v2-keys", false,
		"start replicating an etcd that has keys written through the v2 API, and leave those keys behind")
	skipPins := addSkipPinsFlag(cmd)
	cli.AddLogLevelFlag(cmd, &level)
	cc.AddLogFormatFlag(cmd)
	cli.GiveVariables(cmd, "log-level", "log-format")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		ctx := cmd.Context()
		return withStandby(ctx, cc, from, func(cfg standby.Config) error {
			log, flush := cc.ServiceLogger(level)
			defer flush()
			cfg.Log, cfg.TrustedPosition, cfg.SkipPins = log, shard.Revision(*trusted), *skipPins
			err := replicate(ctx, cfg, *skipV2Keys)
			if err == nil {
				cfg.Log.Info(standby.ErrPromoted.Error())
			}
			if ctx.Err() != nil {
				return nil
			}
			return err
		})
	}
	return cmd
}

func addSkipPinsFlag(cmd *cobra.Command) *bool {
	return cmd.Flags().Bool("skip-pins", false,
		"do not copy the source's locality pins, and let any node of the standby store their keys")
}

func replicate(ctx context.Context, cfg standby.Config, skipV2Keys bool) error {
	if !skipV2Keys {
		switch err := standby.CheckV2Keys(ctx, cfg); {
		case errors.Is(err, etcdimport.ErrV2Keys):
			return fmt.Errorf("%w; migrate or delete them with etcd, or pass --skip-v2-keys to leave them behind", err)
		case err != nil:
			return err
		}
	}
	return standby.Run(ctx, cfg)
}

func statusCommand(cc *cli.Context) *cobra.Command {
	return &cobra.Command{
		Use:     "status",
		Short:   "Show the standby's state, replication position and lag",
		Example: "  kiloraft standby status -o json",
		Args:    cli.NoArguments,
		RunE: cc.RunOnCluster(func(ctx context.Context, c *connection.Conn, _ []string) error {
			return printStatus(ctx, cc, standby.NewCluster("the cluster", c.Repeating(), nil, nil, nil))
		}),
	}
}

func printStatus(ctx context.Context, cc *cli.Context, c *standby.Cluster) error {
	s, err := c.Status(ctx)
	if err != nil {
		return err
	}
	status := standbykeeper.Describe(s)
	text := backupstatus.StandbySummary(status)
	if status.Stopped != "" {
		text += "\n" + backupstatus.StandbyAlarm(status).String()
	}
	return cc.PrintLine(backupstatus.NewStandbyRecord(status), "%s", text)
}

func verifyCommand(cc *cli.Context) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "verify",
		Short: "Compare the standby with its source",
		Long: "Compare the standby with its source, without changing either cluster. The command compares all keys " +
			"as of the standby's replication position, including their revisions, versions and leases, and then " +
			"compares users and roles. If the clusters differ, it lists the first 100 mismatched keys and exits " +
			"with code 1.",
		Example: "  kiloraft standby verify --from 127.0.0.1:2379",
		Args:    cli.NoArguments,
	}
	from := addSourceFlags(cc, cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		return withStandby(cmd.Context(), cc, from, func(cfg standby.Config) error {
			v, err := standby.Verify(cmd.Context(), cfg)
			if err != nil {
				return err
			}
			return printVerdict(cc, v)
		})
	}
	return cmd
}

func printVerdict(cc *cli.Context, v standby.Verdict) error {
	var lines strings.Builder
	for _, d := range v.Differences {
		fmt.Fprintf(&lines, "%s: %s\n", d.Key, d.Text)
	}
	users := "are the same"
	if !v.SameUsers {
		users = "differ"
	}
	err := cc.PrintLine(v, "%s%s of %s differ at revision %d; users and roles %s",
		&lines, words.Count(v.Differing), words.Plural(v.Keys, "key"), v.Position, users)
	if err == nil && (v.Differing > 0 || !v.SameUsers) {
		return &cli.ExitError{Code: cli.ExitFailed}
	}
	return err
}
