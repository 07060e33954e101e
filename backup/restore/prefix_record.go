package restore

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"sync"
	"time"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/backup/repository"
	"github.com/kiloraft/kiloraft/migrate/bulkload"
	"github.com/kiloraft/kiloraft/shard"
)

// recordInterval is how often the record gets the count of keys.
const recordInterval = 5 * time.Second

// prefixRecord is the cluster's record of an unfinished restore by puts. That of Replace has the empty prefix.
// put is safe for concurrent use.
type prefixRecord struct {
	target bulkload.Target
	// replaced: at the end the cluster counts as restored from the backup, and may back up to its location.
	replaced bool

	mu      sync.Mutex
	content *pb.PrefixRestore
	putAt   time.Time // by this process
}

// readPrefixRecord returns the record for the keys with a prefix, as an earlier restore has left it, or else an empty one.
func readPrefixRecord(ctx context.Context, target bulkload.Target, prefix []byte) (*prefixRecord, error) {
	r := &prefixRecord{target: target, content: &pb.PrefixRestore{Target: prefix}}
	earlier, err := r.read(ctx)
	if earlier != nil {
		r.content = earlier
	}
	return r, err
}

// read returns what the cluster has for the record's keys, or nil.
func (r *prefixRecord) read(ctx context.Context) (*pb.PrefixRestore, error) {
	listed, err := bulkload.Call(ctx, r.target, r.target.Admin.ListPrefixRestores, &pb.ListPrefixRestoresRequest{})
	for _, found := range listed.GetRestores() {
		if bytes.Equal(found.Target, r.content.Target) {
			return found, nil
		}
	}
	return nil, err
}

// plan returns the plan of the recorded restore if this one repeats it, or a new plan if there is none. It sets the
// texts that put writes.
func (r *prefixRecord) plan(ctx context.Context, c *Config, scope string) (*repository.Plan, Point, error) {
	exists, earlier := r.content.Identity != "", c.recorded(r.content.Identity, r.content.Command)
	if exists && (earlier == nil || (earlier.scope != "" && earlier.scope != scope)) {
		return nil, Point{}, &UnfinishedError{unfinishedOf(r.content)}
	}
	plan, id, err := c.plan(ctx, earlier)
	switch {
	case err != nil:
		return nil, Point{}, err
	case exists && !id.Resumed:
		return nil, Point{}, &UnfinishedError{unfinishedOf(r.content)}
	case !exists:
		id.scope = scope
	}
	r.content.Identity, r.content.Description, r.content.Command = id.String(), c.describe(id.Point), id.Command
	return plan, id.Point, nil
}

// begin records the point. That precedes the reading of events, which may take long enough to be interrupted.
func (r *prefixRecord) begin(ctx context.Context) error {
	err := r.put(ctx, int64(r.content.KeysDone))
	r.putAt = time.Time{} // the first write checks that the record is still this restore's
	return err
}

// checkOwn fails if a restore that began at the same time has replaced the record.
func (r *prefixRecord) checkOwn(ctx context.Context) error {
	current, err := r.read(ctx)
	if current != nil && current.Identity != r.content.Identity {
		return &UnfinishedError{unfinishedOf(current)}
	}
	return err
}

// put returns when the cluster has the record, with a recent count of keys.
func (r *prefixRecord) put(ctx context.Context, keysDone int64) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if time.Since(r.putAt) < recordInterval {
		return nil
	}
	if err := r.checkOwn(ctx); err != nil {
		return err
	}
	r.content.KeysDone = uint64(keysDone)
	_, err := bulkload.Call(ctx, r.target, r.target.Admin.PutPrefixRestore, &pb.PutPrefixRestoreRequest{Restore: r.content})
	if err == nil {
		r.putAt = time.Now()
	}
	return err
}

// end returns the outcome of a restore. It removes the record of one that has succeeded, or has failed by itself before
// any change.
func (r *prefixRecord) end(ctx context.Context, outcome error, changed bool) error {
	if outcome != nil && (changed || ctx.Err() != nil) {
		return outcome
	}
	err := r.checkOwn(ctx)
	if err == nil {
		request := &pb.RemovePrefixRestoreRequest{Target: r.content.Target}
		if r.replaced {
			request.Replaced = r.content
		}
		_, err = bulkload.Call(ctx, r.target, r.target.Admin.RemovePrefixRestore, request)
	}
	return cmp.Or(outcome, err)
}

// Unfinished is a restore of a prefix that has not ended.
type Unfinished struct {
	Target      []byte // the prefix of the keys that it writes
	Description string
	Command     string // that completes it
}

func unfinishedOf(r *pb.PrefixRestore) Unfinished {
	return Unfinished{Target: r.Target, Description: r.Description, Command: r.Command}
}

// UnfinishedError refuses a restore because another one has begun with the same keys. Complete that, or Cancel it.
type UnfinishedError struct{ Unfinished }

func (e *UnfinishedError) Error() string {
	keys := "all keys"
	if len(e.Target) > 0 {
		keys = "the prefix " + quoted(e.Target)
	}
	return fmt.Sprintf("another restore of %s, from %s, is not finished; to complete it, run `%s`",
		keys, e.Description, e.Command)
}

func quoted(key []byte) string { return `"` + shard.AbbreviateUserKey(key, 100) + `"` }

// Cancel gives up the unfinished restore that writes the keys with a prefix, or all if prefix is nil, and returns them. It removes
// only their records: written keys stay, and a process that still runs goes on.
func Cancel(ctx context.Context, target bulkload.Target, prefix []byte) (cancelled []Unfinished, err error) {
	removed, err := bulkload.Call(ctx, target, target.Admin.RemovePrefixRestore, &pb.RemovePrefixRestoreRequest{Target: prefix, All: prefix == nil})
	for _, r := range removed.GetRemoved() {
		cancelled = append(cancelled, unfinishedOf(r))
	}
	return cancelled, err
}
