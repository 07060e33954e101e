package backups

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/backup"
	"github.com/kiloraft/kiloraft/backup/repository"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/connection"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/output"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/shard"
)

// runRecord is the JSON output of `backup run`.
type runRecord struct {
	Location string             `json:"location"`
	Chain    repository.ChainID `json:"chain"`
	Revision shard.Revision     `json:"revision"` // the newest that is restorable; 0: none
	Time     time.Time          `json:"time,omitzero"`
	Keys     int64              `json:"keys"`  // of the full backup
	Bytes    int64              `json:"bytes"` // of its keys and values
	Seconds  float64            `json:"seconds"`
	Stopped  bool               `json:"stopped"` // by `backup stop`
}

// defaultRate is what a full backup may read in a second.
const defaultRate = 100 << 20

// backupRun is one run of `backup run`.
type backupRun struct {
	*cli.Context
	to       *locationFlags
	config   backup.Config
	logLevel string
	log      *slog.Logger // set before the first put
}

func runCommand(cc *cli.Context) *cobra.Command {
	b := &backupRun{Context: cc, config: backup.Config{Keep: backup.DefaultKeep, Rate: defaultRate}}
	cmd := &cobra.Command{
		Use:   "run --to URL",
		Short: "Run a continuous or one-time backup",
		Long: "Back up the cluster continuously until SIGINT or SIGTERM, or take a single backup with --once. A " +
			"continuous backup saves every write within seconds and takes a full backup every day, so you can " +
			"restore any revision or second within the --keep period. Backups include keys, leases, settings, " +
			"limits, shard boundaries, users and roles.\n\n" +
			"Run this command under a process supervisor. Whatever causes it to exit, it resumes where it left off " +
			"when restarted. A second process with the same flags waits and takes over if the first becomes " +
			"unresponsive. `kiloraft status` shows the latest restorable time and raises an alarm if that time is " +
			"more than a minute ago. To turn off the backup and its alarm, run `kiloraft backup stop`.\n\n" +
			"Each cluster needs its own backup location, although a restored cluster can continue to use the " +
			"location it was restored from. The command creates the backup directory if necessary, but does not " +
			"create parent directories or buckets. It requires an admin certificate, or a user with the " +
			"privilege backup or the root role.",
		Example: `  kiloraft backup run --to ./backups --once
  kiloraft backup run --to s3://backups/production-1 --key-file backup.key --keep 30d`,
		Args: noArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if b.config.SkipUsers && !b.config.Once {
				return cli.Usagef("--skip-users needs --once: a continuous backup always includes users")
			}
			if b.config.Once && !cmd.Flags().Changed("log-level") {
				b.logLevel = "warn" // the progress says the rest
			}
			return b.to.explain(b.run(cmd.Context()))
		},
	}
	b.to = addLocationFlags(cc, cmd, "to")
	f := cmd.Flags()
	f.BoolVar(&b.config.Once, "once", false, "take one full backup and exit, without enabling the backup alarm")
	f.Var((*cli.DaysFlag)(&b.config.Keep), "keep",
		"keep the last `DURATION` restorable and delete files that are no longer needed; the two newest full "+
			"backups are always kept")
	f.Var((*rateFlag)(&b.config.Rate), "rate",
		"limit full backups to `BYTES` per second (0 for no limit); the continuous backup of writes is never "+
			"throttled")
	f.BoolVar(&b.config.SkipUsers, "skip-users", false, "with --once, exclude users and roles from the backup")
	cli.AddLogLevelFlag(cmd, &b.logLevel)
	b.AddLogFormatFlag(cmd)
	cli.GiveVariables(cmd, "to", "keep", "rate", "log-level", "log-format")
	b.to.addS3Flags()
	return cmd
}

func (b *backupRun) run(ctx context.Context) (err error) {
	started := time.Now()
	b.RelaxGC(goBytesMax)
	b.to.s3.Warn = func(text string) { b.log.Warn(text) }
	b.to.s3.Closed = func(err error) {
		b.log.Warn("some backup files are unreadable; they are ignored and will never expire", "error", err)
	}
	if b.config.Location, b.config.Key, err = b.to.open(ctx); err != nil {
		return err
	}
	var result backup.Result
	for err = errSucceeded; err == errSucceeded; {
		err = withCluster(ctx, b.Context, func(c *client.Client, conn *connection.Conn) (err error) {
			result, err = b.saveUntilSucceeded(ctx, c, conn)
			return err
		})
	}
	switch {
	case err != nil && b.config.Once && result.Revision != 0:
		return fmt.Errorf("revision %d is backed up and restorable, but old backups may remain: %w", result.Revision, err)
	case err != nil && b.config.Once && ctx.Err() != nil:
		return fmt.Errorf("%w; this full backup is incomplete; earlier backups are not affected", err)
	case err != nil && (ctx.Err() == nil || !errors.Is(err, context.Canceled)):
		return err
	}
	return b.print(result, time.Since(started))
}

func (b *backupRun) save(ctx context.Context, c *client.Client, conn *connection.Conn) (backup.Result, error) {
	config, calls := b.config, conn.Repeating()
	config.Client, config.Admin, config.Cluster = c, kiloraftpb.NewAdminClient(calls), kiloraftpb.NewClusterClient(calls)
	host, _ := os.Hostname() // without it the ID of the process has to do
	config.Owner = fmt.Sprintf("%s, process %d", host, os.Getpid())
	log, flush := b.ServiceLogger(b.logLevel)
	defer flush()
	config.Log = log
	if config.Once && b.LogFormat != "json" {
		m := b.StartMeter("starting the backup")
		defer m.Stop()
		config.Log = (&output.Streams{Stderr: m}).Logger(b.logLevel)
		config.Progress = func(p backup.Progress) { m.ShowBytes("copying keys", p.Bytes, p.TotalBytes, 0) }
	}
	b.log = config.Log
	return backup.Run(ctx, config)
}

func (b *backupRun) print(r backup.Result, took time.Duration) error {
	record := runRecord{Location: b.config.Location.String(), Chain: r.Chain, Revision: r.Revision, Time: r.Time.UTC(), Keys: r.Keys, Bytes: r.Bytes,
		Seconds: took.Seconds(), Stopped: r.Stopped}
	if !b.config.Once {
		return b.PrintText(record, "") // the log has said why it ends
	}
	return b.PrintLine(record, "backed up %s to %s\nrestorable at revision %d (%s)",
		amountText(r.Keys, r.Bytes, took), record.Location, r.Revision, formatTime(r.Time))
}

// amountText returns "1,204 keys (3.1 MiB) in 2.5s".
func amountText(keys, bytes int64, took time.Duration) string {
	elapsed := words.Elapsed(took.Seconds())
	if took < 10*time.Second {
		elapsed = fmt.Sprintf("%.1fs", took.Seconds())
	}
	return fmt.Sprintf("%s (%s) in %s", words.Plural(keys, "key"), words.Size(uint64(bytes)), elapsed)
}
