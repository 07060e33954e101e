package backup

// An owner that has lost its location, or a shard, still writes the record. So a standby also watches whether the
// backup advances, and evicts an owner under which it does not. The owner never gives up by itself: alone, it keeps the
// hold and reports its trouble.
//
// Evictions must not starve the backup. A standby evicts only if it could do better, as far as it can tell beforehand.
// If it then saves nothing either, it waits twice as long the next time, so that a slow file gets through.

import (
	"context"
	"time"

	"google.golang.org/protobuf/proto"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
)

// evictionDoublingsMax bounds a standby's patience, to about nine minutes.
const evictionDoublingsMax = 4

// progress is what changes in the record while its owner saves.
type progress struct {
	owner      string
	restorable int64
	copied     uint64
}

func progressOf(b *pb.Backup) progress {
	return progress{b.GetOwner(), b.GetRestorableUnixNanos(), b.GetCopy().GetBytesDone()}
}

// evictor is a standby's view of the owner's progress.
type evictor struct {
	*process
	last      progress
	since     time.Time // from when last has not changed
	able      bool      // this process has found that it could save, since then
	fruitless int       // evictions since this process has last saved something
}

// restart begins the wait anew.
func (e *evictor) restart() { e.since, e.able = time.Now(), false }

// observe takes each record that a standby reads while the owner lives. When the time has come it makes this process
// the owner, which the next reading shows.
func (e *evictor) observe(ctx context.Context, state recordState) {
	if now := progressOf(state.backup); now != e.last {
		e.last = now
		e.restart()
	}
	switch stood := time.Since(e.since); {
	case stood < (e.Tuning.IdleInterval+e.Tuning.Takeover)<<min(e.fruitless, evictionDoublingsMax):
	case e.able:
		e.evict(ctx, state, stood)
	case e.couldSave(ctx): // that may take long, so the next reading decides
		e.able = true
	default:
		e.restart()
	}
}

func (e *evictor) couldSave(ctx context.Context) bool {
	s, err := callWithin(ctx, bulkTimeout, e.Cluster.Status, &pb.StatusRequest{})
	if err != nil || s.Leaderless > 0 {
		return false // the owner waits for the same, and has the timestamps of that time
	}
	if err = e.probe(ctx); err != nil && ctx.Err() == nil {
		e.Log.Error("the backup is stalled, and this process cannot write to the location either", "error", err)
	}
	return err == nil
}

// evict changes the record's owner and nothing else. Unlike takeOver it may write before it has read the files: an
// owner that still writes the record has shown that the cluster has not gone back in time.
func (e *evictor) evict(ctx context.Context, state recordState, stood time.Duration) {
	b := proto.CloneOf(state.backup)
	b.Owner = e.Owner
	res, err := call(ctx, e.Admin.UpdateBackup, &pb.UpdateBackupRequest{Expected: state.version, Backup: b})
	if err == nil && res.Updated {
		e.fruitless++
		e.Log.Warn("taking over from a stalled backup process", "owner", state.backup.Owner,
			"for", stood.Round(time.Second), "trouble", b.Trouble)
	}
}
