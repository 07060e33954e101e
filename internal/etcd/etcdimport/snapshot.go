package etcdimport

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/kiloraft/kiloraft/internal/etcd/etcdsnapshot"
	"github.com/kiloraft/kiloraft/internal/words"
)

// Snapshot says where etcdsnapshot.Open finds the source. It has the options of that.
type Snapshot struct {
	Path          string
	Stdin         io.Reader
	SkipHashCheck bool
}

// FromSnapshot imports a snapshot, or a member's file. It fails with the errors of this package, those of the target,
// and those of etcdsnapshot.Open.
func FromSnapshot(ctx context.Context, cfg Config, s Snapshot) (Result, error) {
	options := etcdsnapshot.Options{Stdin: s.Stdin, SkipHashCheck: s.SkipHashCheck, Warn: cfg.Warn}
	r, err := etcdsnapshot.Open(ctx, s.Path, options)
	if err != nil {
		return Result{}, fmt.Errorf("snapshot %s: %w", s.Path, err)
	}
	defer r.Close()
	return FromReader(ctx, cfg, r)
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

func (s snapshot) voters(context.Context) (int, error) { return s.Voters() }

func (s snapshot) savedAt() time.Time { return s.Saved }
