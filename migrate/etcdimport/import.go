package etcdimport

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/etcd/etcdsnapshot"
	"github.com/kiloraft/kiloraft/migrate/bulkload"
	"github.com/kiloraft/kiloraft/shard"
)

var (
	// ErrNotEmpty: nothing was changed. Use another cluster, or Config.Replace.
	ErrNotEmpty = errors.New("the target is not empty")
	// ErrUnsupported: a key is outside Kiloraft's limits. Remove it from the source, or use Config.SkipUnsupported.
	ErrUnsupported = errors.New("the target cannot store it")
	// ErrLeaseLost: keys may be missing in the target. Import again.
	ErrLeaseLost = errors.New("a lease has ended in the target only: the import was held up for too long, or a client has revoked it")
)

// Config configures an import. Its functions are required, and are never called concurrently.
type Config struct {
	Target bulkload.Target
	Auth   pb.AuthClient  // of the target
	Login  bulkload.Login // with which Target and Auth call
	// AdvanceRevision makes the target's newest and compacted revision at least the given one.
	AdvanceRevision func(context.Context, client.Revision) error

	// SourceName and Command are for the target's record of a load, which status shows: "the etcd at 10.0.0.1:2379", and the command line
	// that resumes the import, without secrets.
	SourceName, Command string

	MinRevision client.Revision // at which the target begins at least

	Replace         bool // delete all keys and leases of the target; if the source has users or roles, those too
	SkipUsers       bool // copy no users and roles, and leave authentication as it is
	SkipV2Keys      bool // import a source that has keys of the API v2, without these
	SkipUnsupported bool // warn of an ErrUnsupported, and leave the key out
	AllowTies       bool // chooses bulkload.OrderOfLocks for a target below cluster version 16

	// QuietPeriod is for how long a running source must have had no write of a client before the import ends.
	QuietPeriod time.Duration

	Chosen   func(Way)      // is called before the first copy is written
	Progress func(Progress) // is called often, and must be fast
	Warn     func(text string)
}

// Phase is what an import is doing.
type Phase int

const (
	Reading       Phase = iota // the keys of the source
	Writing                    // them to the target
	CatchingUp                 // with the writes since
	CaughtUp                   // and following
	ReadingUsers               // before Reading, and when they have changed
	WritingUsers               // before Writing, and when they have changed
	Loading                    // in bulk, before and after Writing
	AwaitingQuiet              // after the finish, for the rest of Config.QuietPeriod
)

// Progress says how far an import has come.
type Progress struct {
	Phase Phase
	// Done and Total are keys while Reading, bytes while Writing and ReadingUsers, changes while WritingUsers, and else revisions of the
	// source. A Total of 0 is unknown.
	Done, Total int64
	Step        string // of Loading
}

// Result describes an import, also one that has failed.
type Result struct {
	Way            Way  // 0: none was chosen
	Resumed        bool // an earlier import had begun the load
	TargetChanged  bool
	Unserved       bool            // the target has an interrupted load, of this import or an earlier one
	SourceRevision int64           // whose state the target has
	Revision       client.Revision // of the target at the end
	Keys           int64           // that the source had when it was last read whole, without the skipped
	Changes        int64           // puts and deletes that were followed
	Leases         int             // at the end
	Skipped        int64           // writes of keys
	Missed         int64           // revisions of the source above SourceRevision
	ClientsWrote   bool            // the revisions since the finish may hold more than the expiry of leases

	Users, Roles int
	UsersSkipped bool // by Config.SkipUsers
	AuthEnabled  bool // by the import
}

// source is a running etcd or a snapshot.
type source interface {
	// keys passes all keys of one revision to visit, with their number if that is known. They come in order, and
	// belong to visit. at is the revision, or 0 for the newest. keys returns it, or errCompacted, or errNoSuchRevision.
	keys(ctx context.Context, at int64, visit func(kv *mvccpb.KeyValue, total int64) error) (revision int64, err error)
	// leaseIDs may be stale.
	leaseIDs(ctx context.Context) ([]int64, error)
	// leaseTTL returns the granted time to live in seconds, or 0 if there is no such lease. It is called concurrently.
	leaseTTL(ctx context.Context, id int64) (int64, error)
	// auth returns the current users and roles. It may fail with errNotRoot.
	auth(ctx context.Context, progress func(Progress)) (etcdsnapshot.Auth, error)
	// accessChanged reports whether authentication may have been switched on or, if it was on, whether auth may return
	// something new. Its answer is not older than the call.
	accessChanged(ctx context.Context, wasOn bool) (bool, error)
	// isLive reports whether the source may change.
	isLive() bool
	// voters returns the number of members that vote.
	voters(ctx context.Context) (int, error)
	// savedAt returns the time of the keys, or of an earlier state; zero: unknown.
	savedAt() time.Time
}

// importer is one import.
type importer struct {
	Config
	source source
	leases *leases
	users  users
	order  bulkload.Order
	batch  batch
	result Result

	interrupted *interrupted // nil: the target serves
	prepared    bool         // for puts: its revision is advanced, and it has no leases of its own
}

// run carries out the beginning and the end of an import, and calls transfer in between.
func run(ctx context.Context, cfg Config, s source, transfer func(*importer, context.Context) error) (Result, error) {
	m := &importer{Config: cfg, source: s, result: Result{UsersSkipped: cfg.SkipUsers}}
	if err := m.Target.CheckVersion(ctx, "an import"); err != nil {
		return m.result, err
	}
	order, err := m.Target.ChooseOrder(ctx, cfg.AllowTies)
	if err != nil {
		return m.result, err
	}
	m.order = order
	if err := m.chooseWay(ctx); err != nil {
		return m.result, err
	}
	if err := m.checkEmpty(ctx); err != nil {
		return m.result, err
	}
	if err := m.readUsers(ctx); err != nil {
		return m.result, err
	}
	m.warnOfLessTolerance(ctx)
	m.leases = startLeases(ctx, cfg.Target, s)
	defer m.leases.stop()
	err = transfer(m, ctx)
	if err == nil && !m.endsWithLoad() {
		err = m.finish(ctx)
	}
	err = m.explainDenial(ctx, err)
	return m.result, err
}

func (m *importer) checkEmpty(ctx context.Context) error {
	if m.Replace || m.interrupted != nil {
		return nil
	}
	for kv, err := range m.Target.Client.Scan(ctx, client.ScanOptions{Limit: 1, KeysOnly: true}) {
		return cmp.Or(err, fmt.Errorf("%w: it has the key %s", ErrNotEmpty, quoted(kv.Key)))
	}
	for l, err := range m.Target.Client.Leases(ctx) {
		return cmp.Or(err, fmt.Errorf("%w: it has the lease %v", ErrNotEmpty, l.ID))
	}
	return nil
}

func (m *importer) finish(ctx context.Context) (err error) {
	if err = m.readUsers(ctx); err != nil {
		return err
	}
	if err = m.writeUsers(ctx); err != nil {
		return err
	}
	if err = m.leases.sync(ctx); err != nil {
		return err
	}
	if m.result.Leases, err = m.leases.handOver(ctx, m.Warn); err != nil {
		return err
	}
	m.result.Revision, err = m.Target.Client.Revision(ctx)
	if err == nil && int64(m.result.Revision) <= m.result.SourceRevision { // the source has used up the gap
		m.result.Revision, err = m.advance(ctx, m.result.SourceRevision)
	}
	return err
}

// count is admit for a key of a copy.
func (m *importer) count(kv *mvccpb.KeyValue, total int64) (bool, error) {
	ok, err := m.admit(kv)
	if ok {
		m.result.Keys++
		m.Progress(Progress{Phase: Reading, Done: m.result.Keys, Total: total})
	}
	return ok, err
}

// CheckKey returns an ErrUnsupported unless a key can be stored.
func CheckKey(kv *mvccpb.KeyValue) error {
	if reason := whyUnsupported(kv); reason != "" {
		return fmt.Errorf("key %s %s: %w", quoted(kv.Key), reason, ErrUnsupported)
	}
	return nil
}

func whyUnsupported(kv *mvccpb.KeyValue) string {
	switch {
	case len(kv.Key) > client.KeyBytesMax:
		return fmt.Sprintf("has %d bytes, the limit is %d", len(kv.Key), client.KeyBytesMax)
	case len(kv.Value) > client.ValueBytesMax:
		return fmt.Sprintf("has a value of %d bytes, the limit is %d", len(kv.Value), client.ValueBytesMax)
	case kv.Lease < 0:
		return fmt.Sprintf("has a lease with the negative ID %d", kv.Lease)
	}
	return ""
}

// admit reports whether a key can be stored. If it cannot and may not be skipped, the error is an ErrUnsupported.
func (m *importer) admit(kv *mvccpb.KeyValue) (bool, error) {
	if err := CheckKey(kv); err == nil || !m.SkipUnsupported {
		return err == nil, err
	}
	m.result.Skipped++
	m.Warn(fmt.Sprintf("skipped: key %s %s", quoted(kv.Key), whyUnsupported(kv)))
	return false, nil
}

func quoted(key []byte) string { return `"` + shard.AbbreviateUserKey(key, 200) + `"` }
