package recovery

import (
	"context"
	"errors"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/kiloraft/kiloraft/api"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/internal/clusterid"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// restoreConcurrency is the number of keys that a restore compares at the same time.
const restoreConcurrency = 64

// Copy is a store that its node has set aside. server.Offline implements it.
type Copy interface {
	Identity() (storage.Identity, error)
	UserKeys(start []byte) (rows []shard.Row, resume []byte, err error)
}

// Client reads and writes the cluster's keys. client.Client implements it.
type Client interface {
	Get(ctx context.Context, key []byte, opts ...client.CallOption) (client.KeyValue, error)
	CompareAndSwap(ctx context.Context, key []byte, condition client.Condition, value []byte, opts ...client.CallOption) (client.SwapResult, error)
}

// Restore writes back the values of a copy that are newer than the cluster's.
type Restore struct {
	Compared uint64     // keys of the copy so far
	Newer    []NewerKey // those whose value in the copy is newer
	source   Copy
}

// NewerKey is a key whose value in the copy is newer than the cluster's.
type NewerKey struct {
	Key      string         // as shard.FormatUserKey writes it
	Revision shard.Revision // in the copy
	Current  shard.Revision // in the cluster, before; 0: the key had no value
	Restored bool           // false: a dry run, or somebody has just written the key
}

// NewRestore returns the restore of a copy into the cluster that info describes. A copy of another cluster gets a
// *Refusal: the revisions of two clusters cannot be compared, unless --force-new-cluster has made one out of the other.
func NewRestore(source Copy, info *pb.InfoResponse) (*Restore, error) {
	id, err := source.Identity()
	if err != nil {
		return nil, err
	}
	other, err := api.ToClusterID(info.GetClusterId())
	if err != nil || (other != id.Cluster && !clusterid.Succeeds(other, id.Cluster)) {
		return nil, refuse(OtherCluster, nil, "the copy is of cluster %v", id.Cluster)
	}
	return &Restore{source: source}, nil
}

// Run compares all keys of the copy, and writes the newer ones unless dryRun is set. Each key has keyTimeout. A restore
// that has failed is safe to repeat.
func (r *Restore) Run(ctx context.Context, c Client, keyTimeout time.Duration, dryRun bool) error {
	r.Compared, r.Newer = 0, nil
	for start := []byte(nil); ; {
		rows, resume, err := r.source.UserKeys(start)
		if err == nil {
			err = r.restoreRows(ctx, c, rows, keyTimeout, dryRun)
		}
		if start = resume; err != nil || resume == nil {
			return err
		}
	}
}

// restoreRows restores a page of the copy.
func (r *Restore) restoreRows(ctx context.Context, c Client, rows []shard.Row, keyTimeout time.Duration, dryRun bool) error {
	found := make([]NewerKey, len(rows))
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(restoreConcurrency)
	for i := range rows {
		group.Go(func() (err error) {
			ctx, cancel := context.WithTimeout(ctx, keyTimeout)
			defer cancel()
			found[i], err = restoreKey(ctx, c, &rows[i], dryRun)
			return err
		})
	}
	if err := group.Wait(); err != nil {
		return err
	}
	r.Compared += uint64(len(rows))
	r.Newer = append(r.Newer, slices.DeleteFunc(found, func(k NewerKey) bool { return k.Revision == 0 })...)
	return nil
}

// restoreKey writes a key if its value in the copy is newer than the cluster's. Revisions have one
// order over the recovery. The condition protects a write of this moment.
func restoreKey(ctx context.Context, c Client, row *shard.Row, dryRun bool) (k NewerKey, err error) {
	key := row.Key[1:]
	current, err := c.Get(ctx, key)
	if errors.Is(err, client.ErrNotFound) {
		current, err = client.KeyValue{}, nil
	}
	if err != nil || current.Revision >= row.Revision {
		return k, err
	}
	k = NewerKey{Key: shard.FormatUserKey(key), Revision: row.Revision, Current: current.Revision}
	if dryRun {
		return k, nil
	}
	condition := client.IfAbsent()
	if current.Revision != 0 {
		condition = client.IfRevision(current.Revision)
	}
	swap, err := c.CompareAndSwap(ctx, key, condition, row.Value)
	k.Restored = swap.Swapped
	return k, err
}
