package recovery

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/kiloraft/kiloraft/api"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/clusterid"
	"github.com/kiloraft/kiloraft/storage"
)

// restoreConcurrency is the number of keys that a restore compares at the same time.
const restoreConcurrency = 64

// Copy is a store that its node has set aside. Offline implements it.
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
	// Only, unless it is empty, restricts Run to these user keys. They are written back if they differ, too.
	Only [][]byte

	Compared  uint64     // keys of the copy so far
	Newer     []NewerKey // those whose value in the copy is newer
	Differing []DifferingKey
	source    Copy
}

// DifferingKey is a key that has another value in the copy, and not a newer one. If the revisions are equal, one of the
// values is damaged, and only a person can say which. A key that was written since counts only if Restore.Only has it,
// and is never restored.
type DifferingKey struct {
	NewerKey
	Value, CurrentValue []byte // in the copy, and in the cluster before
}

// NewerKey is a key whose value in the copy is newer than the cluster's.
type NewerKey struct {
	Key      string         // as shard.FormatUserKey writes it
	Revision shard.Revision // in the copy
	Current  shard.Revision // in the cluster, before; 0: the key had no value
	Restored bool           // false: a dry run, it is left out, or somebody has just written the key
	LeftOut  string         // why its lease keeps it from being restored, or ""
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
	r.Compared, r.Newer, r.Differing = 0, nil, nil
	readPage := r.source.UserKeys
	if source, ok := r.source.(leaseCopy); ok {
		readPage = source.AllUserKeys
	}
	for start := []byte(nil); ; {
		rows, resume, err := readPage(start)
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
	named := len(r.Only) > 0
	if named {
		rows = slices.DeleteFunc(rows, func(row shard.Row) bool {
			return !slices.ContainsFunc(r.Only, func(key []byte) bool { return bytes.Equal(key, row.Key[1:]) })
		})
	}
	found := make([]DifferingKey, len(rows))
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(restoreConcurrency)
	for i := range rows {
		group.Go(func() (err error) {
			ctx, cancel := context.WithTimeout(ctx, keyTimeout)
			defer cancel()
			found[i], err = r.restoreKey(ctx, c, &rows[i], named, dryRun)
			return err
		})
	}
	if err := group.Wait(); err != nil {
		return err
	}
	r.Compared += uint64(len(rows))
	for _, k := range found {
		switch {
		case k.Revision > k.Current:
			r.Newer = append(r.Newer, k.NewerKey)
		case k.Revision != 0:
			k.Value, k.CurrentValue = bytes.Clone(k.Value), bytes.Clone(k.CurrentValue) // they alias whole pages
			r.Differing = append(r.Differing, k)
		}
	}
	return nil
}

// restoreKey writes a key if its value in the copy is newer than the cluster's, or if it was named and differs at the
// same revision. Revisions have one order over the recovery. The condition protects a write of this moment.
func (r *Restore) restoreKey(
	ctx context.Context, c Client, row *shard.Row, named, dryRun bool,
) (k DifferingKey, err error) {
	key := row.Key[1:]
	current, err := c.Get(ctx, key)
	if errors.Is(err, client.ErrNotFound) {
		current, err = client.KeyValue{}, nil
	}
	newer, same := row.Revision > current.Revision, row.Revision == current.Revision
	differs := (same || named) && !bytes.Equal(row.Value, current.Value)
	if err != nil || !(newer || differs) {
		return k, err
	}
	k.NewerKey = NewerKey{Key: shard.FormatUserKey(key), Revision: row.Revision, Current: current.Revision}
	k.Value, k.CurrentValue = row.Value, current.Value
	if !(newer || (same && named)) {
		return k, nil
	}
	var options []client.CallOption
	if options, k.LeftOut, err = r.expiry(ctx, c, row); err != nil || k.LeftOut != "" || dryRun {
		return k, err
	}
	condition := client.IfAbsent()
	if current.Revision != 0 {
		condition = client.IfRevision(current.Revision)
	}
	swap, err := c.CompareAndSwap(ctx, key, condition, row.Value, options...)
	k.Restored = swap.Swapped
	return k, err
}
