package keys

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"
	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/client/login"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/connection"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/output"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/migrate/bulkload"
	"github.com/kiloraft/kiloraft/migrate/etcdimport"
	"github.com/kiloraft/kiloraft/migrate/takeover"
	"github.com/kiloraft/kiloraft/shard"
)

// quietPeriod is how long etcd must have had no write before a live import succeeds. It is longer than the 2 s in which
// the controllers of Kubernetes renew their leadership, and short because the clients are down meanwhile.
const quietPeriod = 5 * time.Second

// etcdImport is one run of `import etcd`.
type etcdImport struct {
	*cli.Context
	config   etcdimport.Config
	etcd     etcdimport.Etcd
	tls      cli.TLSFiles
	snapshot string
	into     []string
	once     bool

	walDir                              string
	skipHashCheck, skipWAL, strictOrder bool

	meter    *cli.Meter
	caughtUp atomic.Bool // at some time
}

func importEtcdCommand(cc *cli.Context) *cobra.Command {
	m := &etcdImport{Context: cc}
	cmd := &cobra.Command{
		Use:   "etcd",
		Short: "Import keys, leases and users from an etcd cluster or snapshot",
		Long: "Import keys, leases, users and roles from a running etcd cluster or an etcd snapshot into an empty " +
			"Kiloraft cluster.\n\n" +
			"For this command, --endpoints specifies the etcd cluster, which is never modified, and --into " +
			"specifies the Kiloraft cluster. The --certs-dir and --user flags apply to Kiloraft. The certificate " +
			"must have the admin role, and the user must have the root role.\n\n" +
			"When importing from a running cluster, the command continues to replicate new writes after the " +
			"initial copy. Once it reports that it has caught up, stop the etcd clients, and then press Ctrl-C or " +
			"send SIGTERM. The command applies the remaining writes, waits until the last one is " +
			quietPeriod.String() + " old, and exits with code 0. If a client writes meanwhile, it exits with " +
			"code 1. You can then start the clients against Kiloraft.\n\n" +
			"A new cluster is bulk loaded. Keys keep their revisions and versions, and the cluster serves no " +
			"requests until all keys are loaded. To resume an interrupted load, run the same command again. If you " +
			"pass --replace or the cluster has been written to before, keys receive new revisions in the order in " +
			"which they were created.\n\n" +
			"New revisions start far above etcd's revisions. The starting point is derived from the clock and " +
			"increases by 20,000 per second, so a later import of the same snapshot does not reuse revisions. " +
			"Leases keep their IDs and TTLs. TMPDIR must have space for all keys and values, and also for the " +
			"snapshot if it is compressed or read from a pipe.\n\n" +
			"Users keep their passwords. If authentication is enabled in etcd, the import enables it in Kiloraft " +
			"before any key is served, and then needs an admin certificate or --user, which defaults to " +
			"--etcd-user. Loading a snapshot into a new cluster needs neither. To read the users of a running etcd " +
			"cluster, the command takes a snapshot, which requires the root role in etcd and additional space in " +
			"TMPDIR.",
		Example: `  kiloraft import etcd --endpoints 127.0.0.1:2379 --into 127.0.0.1:7400
  kiloraft import etcd --snapshot etcd.db`,
		Args: cli.NoArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := m.checkSource(cmd); err != nil {
				return err
			}
			if m.config.MinRevision > shard.AdvanceRevisionMax {
				return cli.Usagef("--min-revision is %d, the limit is %d", m.config.MinRevision, shard.AdvanceRevisionMax)
			}
			m.config.AllowTies = !m.strictOrder
			return m.run(cmd.Context())
		},
	}
	f := cmd.Flags()
	f.StringSliceVar(&m.etcd.Endpoints, "endpoints", nil, "`ADDRESSES` or URLs of the etcd cluster to import from")
	f.Var(cc.PathFlag(&m.snapshot), "snapshot",
		"import from a snapshot or member/snap/db instead of a running cluster; accepts a `FILE`, archive or "+
			"directory (- for standard input)")
	f.BoolVar(&m.skipHashCheck, "skip-hash-check", false,
		"accept a --snapshot file whose trailing checksum is missing, such as member/snap/db without its WAL")
	f.Var(cc.PathFlag(&m.walDir), "wal-dir",
		"`DIR` with the WAL of the member in --snapshot, if etcd ran with --wal-dir")
	f.BoolVar(&m.skipWAL, "skip-wal", false,
		"import a member's database even if it may lack writes that its WAL or other members have")
	f.Var(cc.PathFlag(&m.tls.CA), "etcd-cacert", "verify etcd's certificates using this CA `FILE`")
	f.Var(cc.PathFlag(&m.tls.Cert), "etcd-cert", "client certificate `FILE` for connecting to etcd")
	f.Var(cc.PathFlag(&m.tls.Key), "etcd-key", "private key `FILE` for --etcd-cert")
	f.StringVar(&m.etcd.User, "etcd-user", "",
		"etcd user as `NAME` or NAME:PASSWORD; needs the root role or, with --skip-users, read access to all keys; "+
			"the password can also be set in ETCDCTL_PASSWORD")
	cli.GroupFlags(cmd, "Source", "endpoints", "snapshot", "skip-hash-check", "wal-dir", "skip-wal",
		"etcd-cacert", "etcd-cert", "etcd-key", "etcd-user")
	f.StringSliceVar(&m.into, "into", nil,
		"`ADDRESSES` of the Kiloraft cluster to import into (default: KILORAFT_ENDPOINTS or "+cli.DefaultEndpoint+")")
	f.BoolVar(&m.config.Replace, "replace", false,
		"delete all existing keys and leases in the --into cluster; also delete its users and roles if etcd "+
			"defines any")
	f.Uint64Var((*uint64)(&m.config.MinRevision), "min-revision", 0,
		"start new revisions at or above `REVISION`, such as the highest revision that clients have seen")
	cli.GroupFlags(cmd, "Target", "into", "replace", "min-revision")
	f.BoolVar(&m.once, "once", false, "exit after the initial copy instead of replicating until Ctrl-C")
	f.BoolVar(&m.config.SkipUnsupported, "skip-unsupported", false,
		"report and skip keys that exceed Kiloraft's limits instead of failing")
	f.BoolVar(&m.config.SkipV2Keys, "skip-v2-keys", false,
		"leave behind the keys that were written through etcd's v2 API instead of failing")
	f.BoolVar(&m.config.SkipUsers, "skip-users", false,
		"do not import users and roles; Kiloraft's users, roles and authentication status remain unchanged")
	f.BoolVar(&m.strictOrder, "strict-order", true,
		"preserve the creation order of keys; only below cluster version 16, where that is slow, does "+
			"--strict-order=false let successive keys share a create revision")
	return cmd
}

// checkSource checks the flags of the source, and completes m.etcd.
func (m *etcdImport) checkSource(cmd *cobra.Command) error {
	if m.snapshot == "-" && m.IsTerminal(m.Stdin) {
		return cli.Usagef("--snapshot - reads standard input, which is a terminal; pipe the snapshot into it")
	}
	if m.snapshot != "" {
		for _, flag := range []string{"endpoints", "etcd-cacert", "etcd-cert", "etcd-key", "etcd-user"} {
			if cmd.Flags().Changed(flag) {
				return cli.Usagef("--%s is for a running etcd and excludes --snapshot; --into names Kiloraft", flag)
			}
		}
		return nil
	}
	if len(m.etcd.Endpoints) == 0 {
		return cli.Usagef("the source is missing: pass etcd's --endpoints, or --snapshot")
	}
	return m.CompleteEtcd(&m.etcd, m.tls, "etcd", "ETCDCTL_PASSWORD")
}

// resumeCommand returns a command that resumes the import. It lacks passwords, and the certificates and the user for the target.
func (m *etcdImport) resumeCommand() string {
	into := m.into
	if len(into) == 0 && m.Global.EndpointsSaved { // without --into, the command would go to KILORAFT_ENDPOINTS
		into = m.Global.Endpoints
	}
	return cli.CommandLine{"import", "etcd"}.With("endpoints", strings.Join(m.etcd.Endpoints, ",")).With("snapshot", m.snapshot).
		With("etcd-cacert", m.tls.CA).With("etcd-cert", m.tls.Cert).With("etcd-key", m.tls.Key).With("etcd-user", m.etcd.User).
		With("into", strings.Join(into, ",")).WithSwitch("once", m.once).WithSwitch("skip-hash-check", m.skipHashCheck).
		WithSwitch("skip-unsupported", m.config.SkipUnsupported).WithSwitch("skip-users", m.config.SkipUsers).
		With("wal-dir", m.walDir).WithSwitch("skip-wal", m.skipWAL).WithSwitch("skip-v2-keys", m.config.SkipV2Keys).
		WithSwitch("strict-order=false", m.config.AllowTies).String()
}

func (m *etcdImport) destination() (connection.Target, error) {
	if len(m.into) > 0 {
		return m.TargetAt("--into", m.into)
	}
	if m.config.Replace {
		return connection.Target{}, cli.Usagef("--replace deletes all keys of a cluster: name it with --into")
	}
	if m.Global.EndpointsSaved {
		return m.TargetAt("--context", m.Global.Endpoints)
	}
	if text := m.Variable(cli.EnvName("endpoints")); text != "" {
		return m.TargetAt(cli.EnvName("endpoints"), []string{text})
	}
	return m.TargetAt("--into", []string{cli.DefaultEndpoint})
}

// chooseLogin falls back on etcd's user, who is copied with the same password.
func (m *etcdImport) chooseLogin(t *connection.Target) {
	if t.User == nil && t.CertsDir == "" && m.etcd.User != "" && !m.config.SkipUsers {
		t.User = login.New(m.etcd.User, m.etcd.Password)
	}
	m.config.Login = cli.LoginOf(t.User, t.CertsDir)
}

func (m *etcdImport) run(ctx context.Context) error {
	t, err := m.destination()
	if err != nil {
		return err
	}
	source := m.snapshot + strings.Join(m.etcd.Endpoints, ",")
	m.PrintMessage("source  etcd      %s\ntarget  Kiloraft  %s", source, strings.Join(t.Endpoints, ","))
	t.ForBackup = true
	m.chooseLogin(&t)
	c, err := m.OpenClient(ctx, t)
	if err != nil {
		return fmt.Errorf("the Kiloraft cluster to write (--into): %w", err)
	}
	defer c.Close()
	admin, err := connection.Dial(t)
	if err != nil {
		return err
	}
	defer admin.Close()
	admin.Follow(c)
	t.Timeout = 0 // a call of the load lasts until its context ends
	lasting, err := connection.Dial(t)
	if err != nil {
		return err
	}
	defer lasting.Close()
	lasting.Follow(c)
	m.config.Target = bulkload.Target{Client: c, Admin: kiloraftpb.NewAdminClient(lasting.Repeating()), Cluster: kiloraftpb.NewClusterClient(lasting.Repeating())}
	m.config.SourceName, m.config.Command = "the etcd at "+source, m.resumeCommand()
	if m.snapshot != "" {
		m.config.SourceName = "the snapshot " + source
	}
	m.config.AdvanceRevision = func(ctx context.Context, r client.Revision) error {
		_, err := connection.CallAdmin(ctx, admin, kiloraftpb.AdminClient.AdvanceRevision, &kiloraftpb.AdvanceRevisionRequest{Revision: uint64(r)})
		return err
	}
	m.config.Auth = etcdpb.NewAuthClient(admin.Repeating())
	m.meter = m.StartMeter("beginning the import")
	m.config.Chosen, m.config.Progress, m.config.Warn = m.sayWay, m.show, m.meter.Say
	result, err := m.transfer(ctx)
	m.meter.Stop()
	if err == nil && result.ClientsWrote && !m.once { // a switch would lose their writes
		err = errors.New("etcd's clients are still writing, and the target would lack their writes; stop them, or " +
			"pass --once to accept a copy without their later writes")
	}
	if err != nil {
		return explainImportError(err, &result)
	}
	return m.printResult(result)
}

// transfer imports. A signal, which ends signalled, finishes an import that has caught up. It abandons any other.
func (m *etcdImport) transfer(signalled context.Context) (etcdimport.Result, error) {
	if m.snapshot != "" {
		return etcdimport.FromSnapshot(signalled, m.config, etcdimport.Snapshot{Path: m.snapshot, Stdin: m.Stdin,
			SkipHashCheck: m.skipHashCheck, WALDir: m.walDir, SkipWAL: m.skipWAL, ReadLog: takeover.ReadLog})
	}
	finish := make(chan struct{})
	if m.once {
		close(finish)
		return etcdimport.FromEtcd(signalled, m.config, m.etcd, finish)
	}
	m.config.QuietPeriod = quietPeriod
	ctx, abandon := context.WithCancel(context.WithoutCancel(signalled))
	defer abandon()
	defer context.AfterFunc(signalled, func() {
		if m.caughtUp.Load() {
			m.PrintMessage("\nfinishing; a second Ctrl-C would leave the copy incomplete")
			close(finish)
		} else {
			abandon()
		}
	})()
	return etcdimport.FromEtcd(ctx, m.config, m.etcd, finish)
}

func (m *etcdImport) sayWay(way etcdimport.Way) {
	var reason string
	switch way {
	case etcdimport.InBulk:
		m.meter.Say("loading in bulk: keys keep their revisions and versions, and the cluster serves nothing until all are there")
		return
	case etcdimport.PutsToReplace:
		reason = "of --replace"
	case etcdimport.PutsIntoUsed:
		reason = "the cluster was written before"
	}
	m.meter.Say("writing by puts, because " + reason + ": keys get new revisions and their versions count from 1; a new cluster would keep both")
}

func (m *etcdImport) show(p etcdimport.Progress) {
	done, total := uint64(p.Done), uint64(p.Total)
	switch {
	case p.Phase == etcdimport.Reading && total == 0:
		m.meter.Show(output.ProgressUpdate{Text: "reading; " + words.Plural(done, "key")})
	case p.Phase == etcdimport.Reading:
		m.meter.Show(output.ProgressUpdate{Text: "reading", Done: done, Total: total, Unit: "keys"})
	case p.Phase == etcdimport.Writing:
		m.meter.Show(output.ProgressUpdate{Text: "writing", Done: done, Total: total, Unit: "bytes"})
	case p.Phase == etcdimport.Loading:
		m.meter.Show(output.ProgressUpdate{Text: "loading; " + p.Step})
	case p.Phase == etcdimport.ReadingUsers:
		m.meter.Show(output.ProgressUpdate{Text: "reading a snapshot, for its users", Done: done, Total: total, Unit: "bytes"})
	case p.Phase == etcdimport.WritingUsers:
		m.meter.Show(output.ProgressUpdate{Text: "writing users and roles", Done: done, Total: total, Unit: "changes"})
	case p.Phase == etcdimport.AwaitingQuiet:
		m.meter.Show(output.ProgressUpdate{Text: "waiting until etcd has had no write for " + quietPeriod.String()})
	case p.Phase == etcdimport.CatchingUp:
		m.meter.Show(output.ProgressUpdate{Text: "catching up; " + words.Plural(total-done, "revision") + " behind"})
	case !m.once && !m.caughtUp.Swap(true):
		m.meter.Say("caught up with etcd at revision " + words.Count(done) + ", and following it")
		m.meter.Say("To switch: stop etcd's clients, press Ctrl-C once (or send SIGTERM), and wait for \"imported\".")
	default:
		m.meter.Show(output.ProgressUpdate{Text: "caught up at revision " + words.Count(done)})
	}
}

// explainImportError adds what to do, and in which state the target is.
func explainImportError(err error, r *etcdimport.Result) error {
	if _, ok := errors.AsType[*bulkload.OtherLoadError](err); ok {
		return err
	}
	const skipUsers = "--skip-users to import the keys without etcd's access control"
	switch {
	case errors.Is(err, etcdimport.ErrCannotResume):
		return fmt.Errorf("%w; the cluster serves nothing: import into a new one, with empty stores, "+
			"or continue with --replace, which assigns new revisions to the keys", err)
	case errors.Is(err, etcdimport.ErrNotEmpty):
		err = fmt.Errorf("%w; --replace deletes all its keys and leases", err)
	case errors.Is(err, etcdimport.ErrUnsupported):
		err = fmt.Errorf("%w; --skip-unsupported leaves such keys out", err)
	case errors.Is(err, etcdimport.ErrV2Keys):
		err = fmt.Errorf("%w; migrate or delete them with etcd, or pass --skip-v2-keys to leave them behind", err)
	case errors.Is(err, etcdimport.ErrNoLog):
		err = fmt.Errorf("%w; import the whole data directory, set --wal-dir, or pass --skip-hash-check to "+
			"accept that", err)
	case errors.Is(err, etcdimport.ErrBehindLog):
		err = fmt.Errorf("%w; start etcd on that directory, together with the other members if it has any, and "+
			"import from its --endpoints, or pass --skip-wal to accept the loss", err)
	case errors.Is(err, bulkload.ErrClock):
		err = fmt.Errorf("%w; correct the clock, or pass a --min-revision above any that clients have seen", err)
	case errors.Is(err, etcdimport.ErrSourceIsKiloraft):
		err = fmt.Errorf("%w; here --endpoints names etcd, and --into names Kiloraft", err)
	case errors.Is(err, etcdimport.ErrTargetAuthOn):
		err = fmt.Errorf("%w; --skip-users keeps its users, and after `kiloraft auth disable` --replace replaces them", err)
	case errors.Is(err, etcdimport.ErrTargetHasUsers):
		err = fmt.Errorf("%w; --skip-users keeps them, --replace deletes them", err)
	case errors.Is(err, etcdimport.ErrNotRoot):
		err = fmt.Errorf("%w; pass --etcd-user root, or %s", err, skipUsers)
	case errors.Is(err, bulkload.ErrNoLogin):
		err = fmt.Errorf("%w; pass --user root with its password in etcd, or %s", err, skipUsers)
	case errors.Is(err, etcdimport.ErrUsers):
		err = fmt.Errorf("%w; pass %s", err, skipUsers)
	}
	if errors.Is(err, etcdimport.ErrNotRoot) && r.TargetChanged && !r.AuthEnabled {
		err = fmt.Errorf("%w; the keys that were copied before etcd enabled authentication are NOT protected", err)
	}
	switch {
	case r.Unserved:
		return fmt.Errorf("%w; the cluster is half loaded and serves nothing: run the command again to resume", err)
	case r.TargetChanged:
		return fmt.Errorf("%w; the copy is incomplete: import again with --replace", err)
	}
	return fmt.Errorf("%w; no key was changed", err)
}

func (m *etcdImport) printResult(r etcdimport.Result) error {
	if r.Missed > 0 {
		m.meter.Say(fmt.Sprintf("warning: etcd is still being written, by clients or by leases that expire; the target lacks %s", words.Plural(uint64(r.Missed), "revision")))
	}
	if r.Skipped > 0 {
		m.meter.Say("warning: skipped " + words.Plural(uint64(r.Skipped), "write"))
	}
	record := struct {
		Keys           int64  `json:"keys"`
		Changes        int64  `json:"changes"`
		Leases         int    `json:"leases"`
		Skipped        int64  `json:"skipped"`
		Missed         int64  `json:"missed_revisions"`
		SourceRevision int64  `json:"source_revision"`
		Revision       uint64 `json:"revision"`
		Users          int    `json:"users"`
		Roles          int    `json:"roles"`
		UsersSkipped   bool   `json:"users_skipped"`
		AuthEnabled    bool   `json:"auth_enabled"`
		RevisionsKept  bool   `json:"revisions_kept"`
		Resumed        bool   `json:"resumed"`
	}{r.Keys, r.Changes, r.Leases, r.Skipped, r.Missed, r.SourceRevision, uint64(r.Revision), r.Users, r.Roles, r.UsersSkipped, r.AuthEnabled,
		r.Way == etcdimport.InBulk, r.Resumed}
	return m.PrintLine(record, "imported %s, %s and %s, up to etcd's revision %s; Kiloraft is at %s%s", words.Plural(uint64(r.Keys), "key"),
		words.Plural(uint64(r.Changes), "later change"), words.Plural(uint64(r.Leases), "lease"), words.Count(uint64(r.SourceRevision)), words.Count(uint64(r.Revision)), describeUsers(r))
}

// describeUsers returns a further line, unless the source has no users and no roles.
func describeUsers(r etcdimport.Result) string {
	switch {
	case r.UsersSkipped:
		return "\nusers and roles were not copied; authentication in Kiloraft is as it was"
	case r.Users+r.Roles == 0:
		return ""
	}
	state := "off"
	if r.AuthEnabled {
		state = "on"
	}
	return fmt.Sprintf("\nimported %s and %s; authentication is %s, as in etcd", words.Plural(uint64(r.Users), "user"), words.Plural(uint64(r.Roles), "role"), state)
}
