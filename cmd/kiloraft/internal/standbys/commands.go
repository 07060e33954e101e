package standbys

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/connection"
	"github.com/kiloraft/kiloraft/internal/describe/backupstatus"
	"github.com/kiloraft/kiloraft/internal/standby"
	"github.com/kiloraft/kiloraft/internal/standby/keeper"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/shard"
)

// Command returns `kiloraft standby`.
func Command(cc *cli.Context) *cobra.Command {
	return cli.Group("standby", "Let a cluster follow an etcd or a Kiloraft, and take over",
		runCommand(cc), statusCommand(cc), verifyCommand(cc), promoteCommand(cc))
}

func runCommand(cc *cli.Context) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "run",
		Short: "Copy the source, and follow it until the standby is promoted",
		Long: "Copies the keys, leases and users of the source with their revisions, and follows it. --endpoints names " +
			"a cluster that was created by `kiloraft init --standby`.\n\n" +
			"Run it near the standby. It keeps no state, and goes on at the standby's position. A second process " +
			"takes over if the first one fails. If the source has gone back in time, it exits with 1, and the " +
			"standby keeps its keys.",
		Example: "  kiloraft standby run --from 127.0.0.1:2379",
		Args:    cli.NoArguments,
	}
	from, level := addSourceFlags(cc, cmd), "info"
	trusted := cmd.Flags().Uint64("trust-source-at", 0,
		"follow a source that may have lost writes, and lose them too, if the standby is at this `POSITION`")
	cli.AddLogLevelFlag(cmd, &level)
	cc.AddLogFormatFlag(cmd)
	cli.GiveVariables(cmd, "log-level", "log-format")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		ctx := cmd.Context()
		return withStandby(ctx, cc, from, func(cfg standby.Config) error {
			log, flush := cc.ServiceLogger(level)
			defer flush()
			cfg.Log, cfg.TrustedPosition = log, shard.Revision(*trusted)
			err := standby.Run(ctx, cfg)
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

func statusCommand(cc *cli.Context) *cobra.Command {
	return &cobra.Command{
		Use:     "status",
		Short:   "Show the state, the position and the lag",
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
	status := keeper.Describe(s)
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
		Long: "Compares all keys at the standby's position, with their revisions, versions and leases, and then users " +
			"and roles. It changes nothing. If they differ, it names the first 100 keys and exits with 1.",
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
