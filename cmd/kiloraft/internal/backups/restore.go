package backups

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"
	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/backup/repository"
	"github.com/kiloraft/kiloraft/backup/restore"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/connection"
	"github.com/kiloraft/kiloraft/migrate/bulkload"
	"github.com/kiloraft/kiloraft/shard"
)

// restoreRecord is the part of the JSON output of `restore` that everything and a prefix share.
type restoreRecord struct {
	Location string             `json:"location"`
	Chain    repository.ChainID `json:"chain"`
	Revision shard.Revision     `json:"revision"` // of the backup
	Time     time.Time          `json:"time,omitzero"`
	Keys     int64              `json:"keys"`
	Bytes    int64              `json:"bytes"` // of keys and values
	Seconds  float64            `json:"seconds"`
	Resumed  bool               `json:"resumed"`
	DryRun   bool               `json:"dry_run"`
}

// restoreRun is one run of `restore`.
type restoreRun struct {
	*cli.Context
	cmd     *cobra.Command
	started time.Time
	auth    etcdpb.AuthClient
	login   bulkload.Login

	from                  *locationFlags
	chain, tempDir        string
	revision, minRevision revisionFlag
	time                  timeFlag
	prefixText, asText    string
	prefix                restore.PrefixOptions // without a Prefix everything is restored
	cancel, replaces, yes bool
	strictOrder           bool
	lastSavedUsers        bool
	nextSavedUsers        bool
	allowUnprotected      bool
	skipPins              bool
	dryRun                *bool
}

func restoreCommand(cc *cli.Context) *cobra.Command {
	r := &restoreRun{Context: cc}
	r.cmd = &cobra.Command{
		Use:   "restore --from URL [--revision R | --time T] [--replace | --prefix P [--as Q]]",
		Short: "Restore a backup, or one prefix from it, into a new or live cluster",
		Long: "Restore a backup created by `kiloraft backup run`. You can restore the latest revision, an earlier " +
			"revision, or a point in time. To see what is available, run `kiloraft backup list`.\n\n" +
			"By default, the command restores the entire backup into a new cluster of any size. This includes keys " +
			"with their revisions, leases, settings, limits, shard boundaries, users and roles. The cluster serves " +
			"no requests until the restore completes, and its new revisions are higher than any that clients have " +
			"seen. If the restore is interrupted, run the same command again to resume it.\n\n" +
			"With --replace, the command asks for confirmation and then restores the entire backup into a cluster " +
			"that has already been used. It writes the keys that differ and deletes the keys that are not in the " +
			"backup. Leases, users, roles, settings and limits are replaced in the same way. Stop all clients that " +
			"write before you begin. If the backup has authentication enabled, the command enables it before it " +
			"writes the first key, so it needs an admin certificate, or --user with the password from the " +
			"backup.\n\n" +
			"With --prefix, the command writes the backed-up keys under a prefix into a live cluster as ordinary " +
			"puts, which lets you undo a deletion. No keys are deleted, and existing keys are changed only if you " +
			"pass --overwrite. The exit code is 3 if the backup has no key with the prefix at that point, and 1 if " +
			"keys differ from the backup but all of them were skipped.\n\n" +
			"Keys that were pinned to a locality stay there. The command sets their pins before it writes them, and " +
			"fails if the cluster does not have that locality, unless you pass --skip-pins.\n\n" +
			"If several clusters have backed up to the location, such as an original and a restored one, the command " +
			"does not guess which history you mean. It lists them, and you select one by passing any of its " +
			"chains to --chain. That choice stays valid as the cluster takes further backups.\n\n" +
			"A restore requires an admin certificate. If the cluster runs with --insecure and authentication is " +
			"enabled, pass --user root instead.\n\n" +
			"This command is unrelated to `kiloraft debug restore`, which reads a node's store after a recovery." + cli.KeyHelp,
		Example: `  kiloraft restore --from ./backups --time "10m ago" --prefix user/
  kiloraft restore --from s3://backups/production-1 --time 2026-03-01T14:05:00Z`,
		Args: noArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := r.checkFlags(); err != nil {
				return err
			}
			return r.explainHistories(r.run(cmd.Context()))
		},
	}
	r.from = addLocationFlags(cc, r.cmd, "from")
	f := r.cmd.Flags()
	addTempDirFlag(cc, r.cmd, &r.tempDir)
	f.BoolVar(&r.strictOrder, "strict-order", true,
		"preserve the creation order of keys; only below cluster version 16, where that is slow, does "+
			"--strict-order=false let successive keys share a create revision")
	f.BoolVar(&r.allowUnprotected, "allow-unprotected", false,
		"with --prefix or --replace, let a cluster without authentication serve keys that were protected by it")
	f.BoolVar(&r.skipPins, "skip-pins", false,
		"do not set the backup's locality pins, and let any node store their keys, as in a test cluster")
	r.dryRun = cli.AddDryRunFlag(r.cmd)
	f.Var(&r.revision, "revision", "restore revision `R` (default: the latest)")
	f.Var(&r.time, "time",
		"restore the last revision before time `T`, either a timestamp with a time zone (2026-03-01T14:05:00Z) or "+
			"a relative time (\"10m ago\")")
	f.Var(cli.WordFlag(&r.chain), "chain",
		"restore from the history of the cluster that wrote backup chain `C`, including its earlier and later chains; "+
			"required if several clusters have backed up to the location")
	cli.GroupFlags(r.cmd, "Restore point", "revision", "time", "chain")
	f.Var(&r.minRevision, "min-revision",
		"start new revisions at or above `REVISION`, such as the highest revision that clients have seen; with --prefix, "+
			"raising the revision compacts the cluster's history")
	f.BoolVar(&r.replaces, "replace", false,
		"replace the contents of a cluster that has already been used, deleting keys that are not in the backup")
	f.BoolVar(&r.yes, "yes", false, "skip the confirmation prompt")
	f.BoolVar(&r.lastSavedUsers, "last-saved-users", false,
		"if the backup cannot tell which users and roles applied at the restore point, restore those that were last "+
			"saved before it, even though that may allow access that had been revoked")
	f.BoolVar(&r.nextSavedUsers, "next-saved-users", false,
		"if the backup cannot tell which users and roles applied at the restore point, restore those that were saved "+
			"next after it, even though that may allow access that was granted later")
	cli.GroupFlags(r.cmd, "Full restore", "replace", "yes", "last-saved-users", "next-saved-users")
	f.StringVar(&r.prefixText, "prefix", "", "restore only the keys with prefix `P`")
	f.StringVar(&r.asText, "as", "", "write the restored keys under prefix `Q` instead of under --prefix")
	f.BoolVar(&r.prefix.Overwrite, "overwrite", false,
		"with --prefix, also overwrite existing keys whose value differs from the backup")
	f.BoolVar(&r.prefix.DropEndedLeases, "drop-ended-leases", false,
		"with --prefix, also restore keys whose lease has expired or been revoked, without attaching a lease")
	f.BoolVar(&r.cancel, "cancel", false,
		"cancel the interrupted restore selected by --prefix or --replace, or all interrupted restores if neither "+
			"is set; keys already written are kept")
	cli.GroupFlags(r.cmd, "Prefix restore into a live cluster", "prefix", "as", "overwrite", "drop-ended-leases", "cancel")
	r.from.addS3Flags()
	return r.cmd
}

// checkFlags refuses flags that do not fit together, and completes r.prefix.
func (r *restoreRun) checkFlags() (err error) {
	given := r.cmd.Flags().Changed
	switch {
	case given("revision") && given("time"):
		return cli.Usagef("pass --revision or --time, not both")
	case given("prefix") && r.prefixText == "":
		return cli.Usagef("--prefix is empty; is a variable not set? To restore everything, omit --prefix, " +
			"and pass --replace if the cluster is in use")
	case given("prefix") && r.replaces:
		return cli.Usagef("--replace applies to all keys and cannot be combined with --prefix; " +
			"to replace values under a prefix, pass --overwrite")
	case given("as") && r.asText == "":
		return cli.Usagef("--as is empty; is a variable not set?")
	case !given("prefix") && (given("as") || r.prefix.Overwrite):
		return cli.Usagef("--prefix is missing: --as and --overwrite require it. " +
			"To restore everything into a cluster that is in use, pass --replace")
	case !given("prefix") && r.prefix.DropEndedLeases:
		return cli.Usagef("--drop-ended-leases needs --prefix; a full restore re-creates the leases")
	case given("prefix") && r.lastSavedUsers:
		return cli.Usagef("--last-saved-users applies only to a full restore and cannot be combined with --prefix")
	case given("prefix") && r.nextSavedUsers:
		return cli.Usagef("--next-saved-users applies only to a full restore and cannot be combined with --prefix")
	case r.lastSavedUsers && r.nextSavedUsers:
		return cli.Usagef("pass --last-saved-users or --next-saved-users, not both")
	case shard.Revision(r.minRevision) > shard.AdvanceRevisionMax:
		return cli.Usagef("--min-revision is %d, the limit is %d", r.minRevision, shard.AdvanceRevisionMax)
	case r.cancel && *r.dryRun:
		return cli.Usagef("--cancel has no --dry-run; run `kiloraft doctor` to see what it would cancel")
	}
	if given("prefix") {
		r.prefix.MinRevision = shard.Revision(r.minRevision)
		r.prefix.Prefix, err = cli.ParseKey(r.prefixText)
	}
	if given("as") && err == nil {
		r.prefix.As, err = cli.ParseKey(r.asText)
	}
	return err
}

func (r *restoreRun) run(ctx context.Context) error {
	r.started = time.Now()
	if r.cancel {
		return r.withTarget(ctx, func(t bulkload.Target) error { return r.cancelPrefixes(ctx, t) })
	}
	r.RelaxGC(goBytesMax)
	source, err := r.from.openRepository(ctx)
	if err != nil {
		return r.from.explain(err)
	}
	return r.withTarget(ctx, func(t bulkload.Target) error {
		goal := repository.Goal{
			History: repository.ChainID(r.chain), Revision: shard.Revision(r.revision), Time: r.time.Time,
		}
		config := restore.Config{Target: t, Repository: source, Command: r.commandLine().String(), TempDir: r.tempDir, DryRun: *r.dryRun,
			AllowTies: !r.strictOrder, AllowUnprotected: r.allowUnprotected, SkipPins: r.skipPins,
			Goal: goal, Ago: r.time.ago}
		switch {
		case r.prefix.Prefix != nil:
			return r.restorePrefix(ctx, config)
		case r.replaces:
			return r.replace(ctx, config)
		}
		return r.restoreEverything(ctx, config)
	})
}

func (r *restoreRun) withTarget(ctx context.Context, do func(bulkload.Target) error) error {
	return withCluster(ctx, r.Context, func(c *client.Client, conn *connection.Conn) error {
		user, err := r.Login()
		if err != nil {
			return err
		}
		r.auth, r.login = etcdpb.NewAuthClient(conn.Repeating()), cli.LoginOf(user, r.Global.CertsDir)
		target := bulkload.Target{Client: c, Admin: kiloraftpb.NewAdminClient(conn.Repeating()),
			Cluster: kiloraftpb.NewClusterClient(conn.Repeating())}
		if err := target.CheckVersion(ctx, "a restore"); err != nil {
			return err
		}
		return do(target)
	})
}

// commandLine returns the command that continues this one in any shell and at any later time: "10m ago" has become a time,
// and variables have become flags.
func (r *restoreRun) commandLine() cli.CommandLine { return r.commandLineAt(r.time.String()) }

func (r *restoreRun) commandLineAt(timeText string) cli.CommandLine {
	return r.connecting(r.from.reading("restore").With("chain", r.chain).With("revision", r.revision.String()).
		With("time", timeText).
		With("prefix", r.prefixText).With("as", r.asText).WithSwitch("overwrite", r.prefix.Overwrite).
		WithSwitch("drop-ended-leases", r.prefix.DropEndedLeases).
		WithSwitch("replace", r.replaces).WithSwitch("yes", r.yes).WithSwitch("strict-order=false", !r.strictOrder).
		WithSwitch("last-saved-users", r.lastSavedUsers).WithSwitch("next-saved-users", r.nextSavedUsers).
		WithSwitch("allow-unprotected", r.allowUnprotected).WithSwitch("skip-pins", r.skipPins).
		With("min-revision", r.minRevision.String()).With("temp-dir", absolute(r.tempDir)))
}

// explainHistories prints a command for each history, if the error asks for a choice. --chain comes last, so that a
// command which was copied only in part is refused again. The time stays as it was typed, because the command may
// become that of a nightly job.
func (r *restoreRun) explainHistories(err error) error {
	ambiguous, ok := errors.AsType[*repository.HistoriesError](err)
	if !ok {
		return err
	}
	line := r.commandLineAt(r.time.text).WithSwitch("dry-run", *r.dryRun)
	for _, c := range ambiguous.Choices {
		fmt.Fprintf(r.Stderr, "%s\n  %v\n\n", c.Description, line.With("chain", string(c.Chain)))
	}
	return fmt.Errorf("%w; nothing was changed; choose one with --chain, as shown above", err)
}

// connecting adds the flags that name the cluster and the user.
func (r *restoreRun) connecting(line cli.CommandLine) cli.CommandLine {
	return line.With("endpoints", strings.Join(r.Global.Endpoints, ",")).With("certs-dir", absolute(r.Global.CertsDir)).
		With("client", r.cmd.Flag("client").Value.String()).With("user", r.UserName())
}

// showProgress makes a restore report to a meter, which the caller stops.
func (r *restoreRun) showProgress(config *restore.Config) *cli.Meter {
	m := r.StartMeter("listing the backup")
	config.Warn = m.Say
	config.Progress = func(p restore.Progress) { m.ShowBytes(p.Phase, p.Done, p.Total, p.Earlier) }
	config.Planned = func(p restore.Point) {
		switch {
		case *r.dryRun:
		case p.Resumed:
			m.Say("resuming the restore of " + pointText(p))
		default:
			m.Say("restoring " + pointText(p))
		}
	}
	return m
}

func pointText(p restore.Point) string {
	return fmt.Sprintf("revision %d (%s)", p.Revision, formatAge(p.Time))
}

func (r *restoreRun) record(p restore.Point, keys, bytes int64) restoreRecord {
	return restoreRecord{Location: r.from.opened.String(), Chain: p.Chain, Revision: p.Revision, Time: p.Time.UTC(), Keys: keys, Bytes: bytes,
		Seconds: time.Since(r.started).Seconds(), Resumed: p.Resumed, DryRun: *r.dryRun}
}
