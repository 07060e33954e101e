package restore

import (
	"bytes"
	"context"
	"errors"
	"sync"
	"time"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/internal/bulkload"
)

// recordInterval is how often the record gets the count of keys.
const recordInterval = 5 * time.Second

// prefixRecord is the cluster's record of an unfinished restore of a prefix. put is safe for concurrent use.
type prefixRecord struct {
	target bulkload.Target
	// absent: the cluster's version has no such records. An undo is urgent, and must not wait for an upgrade.
	absent bool

	mu      sync.Mutex
	content *pb.PrefixRestore
	putAt   time.Time // by this process
}

// readPrefixRecord returns the record for the keys with a prefix, as an earlier restore has left it, or else an empty one.
func readPrefixRecord(ctx context.Context, target bulkload.Target, prefix []byte) (*prefixRecord, error) {
	r := &prefixRecord{target: target, content: &pb.PrefixRestore{Target: prefix}}
	err := target.CheckVersion(ctx)
	if r.absent = errors.Is(err, bulkload.ErrOldCluster); r.absent {
		return r, nil
	}
	if err != nil {
		return nil, err
	}
	listed, err := bulkload.Call(ctx, target, target.Admin.ListPrefixRestores, &pb.ListPrefixRestoresRequest{})
	for _, earlier := range listed.GetRestores() {
		if bytes.Equal(earlier.Target, prefix) {
			r.content = earlier
		}
	}
	return r, err
}

func (r *prefixRecord) identity() string { return r.content.Identity }

// describe sets the texts that put writes.
func (r *prefixRecord) describe(identity, description, command string) {
	r.content.Identity, r.content.Description, r.content.Command = identity, description, command
}

// put returns when the cluster has the record, with a recent count of keys.
func (r *prefixRecord) put(ctx context.Context, keysDone int64) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.absent || time.Since(r.putAt) < recordInterval {
		return nil
	}
	r.content.KeysDone = uint64(keysDone)
	_, err := bulkload.Call(ctx, r.target, r.target.Admin.PutPrefixRestore, &pb.PutPrefixRestoreRequest{Restore: r.content})
	if err == nil {
		r.putAt = time.Now()
	}
	return err
}

func (r *prefixRecord) remove(ctx context.Context) error {
	if r.absent {
		return nil
	}
	_, err := bulkload.Call(ctx, r.target, r.target.Admin.RemovePrefixRestore, &pb.RemovePrefixRestoreRequest{Target: r.content.Target})
	return err
}

// Unfinished is a restore of a prefix that has not ended.
type Unfinished struct {
	Target      []byte // the prefix of the keys that it writes
	Description string
}

// Cancel gives up the unfinished restore that writes the keys with a prefix, or all if prefix is nil, and returns them. It removes
// only their records: written keys stay, and a process that still runs goes on.
func Cancel(ctx context.Context, target bulkload.Target, prefix []byte) (cancelled []Unfinished, err error) {
	if err := target.CheckVersion(ctx); errors.Is(err, bulkload.ErrOldCluster) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	removed, err := bulkload.Call(ctx, target, target.Admin.RemovePrefixRestore, &pb.RemovePrefixRestoreRequest{Target: prefix, All: prefix == nil})
	for _, r := range removed.GetRemoved() {
		cancelled = append(cancelled, Unfinished{Target: r.Target, Description: r.Description})
	}
	return cancelled, err
}
