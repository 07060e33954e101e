package etcdimport

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/kiloraft/kiloraft/etcd/etcdsnapshot"
	"github.com/kiloraft/kiloraft/internal/words"
)

var (
	// ErrNoLog: nothing was changed. Name the whole data directory, or use Snapshot.WALDir or Snapshot.SkipHashCheck.
	ErrNoLog = errors.New("this is a member's database without its WAL, so it may lack acknowledged writes")
	// ErrBehindLog: nothing was changed. Let etcd apply its log, or use Snapshot.SkipWAL.
	ErrBehindLog = errors.New("the member's database may lack acknowledged writes")
)

// Snapshot says where etcdsnapshot.Open finds the source. It has the options of that.
type Snapshot struct {
	Path          string
	Stdin         io.Reader
	SkipHashCheck bool // also takes a member's database without a log

	WALDir  string // "": the one beside a member's database
	SkipWAL bool   // take a member's database, whatever its log has
	// ReadLog compares a member's database with the other files of that member. It may fail with ErrNoLog.
	ReadLog func(ctx context.Context, db *etcdsnapshot.Reader, snapDir, walDir string) (Log, error)
}

// Log is what a member has beside its database.
type Log struct {
	HasWrites bool // of keys, leases or users, which the database lacks
	HasV2Keys bool
}

// FromSnapshot imports a snapshot, or a member's file. It fails with the errors of this package, those of the target,
// and those of etcdsnapshot.Open.
func FromSnapshot(ctx context.Context, cfg Config, s Snapshot) (Result, error) {
	r, err := s.open(ctx, cfg)
	if err != nil {
		return Result{}, fmt.Errorf("snapshot %s: %w", s.Path, err)
	}
	defer r.Close()
	return FromReader(ctx, cfg, r)
}

func (s Snapshot) open(ctx context.Context, cfg Config) (*etcdsnapshot.Reader, error) {
	unpacked, err := os.MkdirTemp("", "kiloraft-import-")
	if err != nil {
		return nil, temporaryFileError(err)
	}
	defer os.RemoveAll(unpacked)
	r, err := etcdsnapshot.Open(ctx, s.Path, etcdsnapshot.Options{Stdin: s.Stdin,
		SkipHashCheck: s.SkipHashCheck, UnpackLogTo: unpacked, Warn: cfg.Warn})
	if err != nil || !r.Unchecked {
		return r, err
	}
	if err := s.checkMember(ctx, cfg, r); err != nil {
		r.Close()
		return nil, err
	}
	return r, nil
}

// checkMember refuses a member's database unless it has all that the member had. etcd writes it later than its log.
func (s Snapshot) checkMember(ctx context.Context, cfg Config, r *etcdsnapshot.Reader) error {
	var snapDir, walDir string
	if r.MemberDir != "" {
		snapDir, walDir = filepath.Join(r.MemberDir, "snap"), filepath.Join(r.MemberDir, "wal")
	}
	log, err := s.ReadLog(ctx, r, snapDir, cmp.Or(s.WALDir, walDir))
	switch noLog := errors.Is(err, ErrNoLog); {
	case ctx.Err() != nil:
		return ctx.Err()
	case log.HasV2Keys && !cfg.SkipV2Keys:
		return ErrV2Keys
	case s.SkipWAL, noLog && s.SkipHashCheck && s.WALDir == "":
		return nil
	case noLog:
		return err
	case err != nil:
		return fmt.Errorf("%w: %w", ErrBehindLog, err)
	case log.HasWrites:
		return fmt.Errorf("%w: its WAL has writes after revision %s", ErrBehindLog, words.Count(r.Revision))
	}
	voters, err := r.Voters()
	if voters > 1 {
		return fmt.Errorf("%w: it is one of %d members, and the others may have writes after revision %s",
			ErrBehindLog, voters, words.Count(r.Revision))
	}
	return err
}

// FromReader is FromSnapshot for a file that is open.
func FromReader(ctx context.Context, cfg Config, r *etcdsnapshot.Reader) (Result, error) {
	return run(ctx, cfg, snapshot{r}, (*importer).firstCopy)
}

// snapshot implements source.
type snapshot struct{ *etcdsnapshot.Reader }

func (s snapshot) keys(ctx context.Context, at int64, visit func(*mvccpb.KeyValue, int64) error) (int64, error) {
	if at != 0 && at != s.Revision {
		return 0, fmt.Errorf("%w: it is a snapshot of revision %s", errNoSuchRevision, words.Count(s.Revision))
	}
	return s.Revision, s.Keys(ctx, func(kv *mvccpb.KeyValue) error { return visit(kv, 0) })
}

func (s snapshot) leaseIDs(context.Context) ([]int64, error) {
	return slices.Collect(maps.Keys(s.Leases)), nil
}

func (s snapshot) leaseTTL(_ context.Context, id int64) (int64, error) { return s.Leases[id], nil }

func (s snapshot) auth(context.Context, func(Progress)) (etcdsnapshot.Auth, error) { return s.Auth() }

func (snapshot) accessChanged(context.Context, bool) (bool, error) { return false, nil }

func (snapshot) isLive() bool { return false }

func (s snapshot) voters(context.Context) (int, error) { return s.Voters() }

func (s snapshot) savedAt() time.Time { return s.Saved }
