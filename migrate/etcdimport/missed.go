package etcdimport

// Invariant: an import with Config.QuietPeriod has Result.ClientsWrote unset only if no client has written to the
// source since the import began to finish, nor in the quiet period before it returned.
//
// One look at the source's revision would miss a client that writes now and then. Failing because of a recent write
// would punish an operator who has just stopped the clients. So the import goes on following until the last write is
// old enough. With a period of 5 s, it waits 4 s if that write was 1 s before the finish, and not at all after 5 s.

import (
	"context"
	"errors"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
)

// missedTimeout bounds the examination of the revisions that an import has missed.
const missedTimeout = time.Minute

var (
	errClientWrote = errors.New("a client has written")
	errAllExamined = errors.New("all revisions are examined")
)

// awaitQuiet follows the source until the quiet period is over, or a client has put a key. It keeps the leases in step.
func (f *follower) awaitQuiet(ctx context.Context, events *feed) error {
	if f.finishRevision == 0 { // else a watch has failed in an earlier call
		f.finishRevision, f.quietAt = f.result.SourceRevision, f.changedAt.Add(f.QuietPeriod)
	}
	for time.Now().Before(f.quietAt) && f.lastPut.GetModRevision() <= f.finishRevision {
		f.Progress(Progress{Phase: AwaitingQuiet, Done: f.result.SourceRevision})
		if err := f.leases.sync(ctx); err != nil {
			return err
		}
		if err := f.applyFor(ctx, events, min(pollInterval, time.Until(f.quietAt)), nil); err != nil {
			return err
		}
	}
	return nil
}

// findLateWrites completes the result of an import that was told to finish when the source was at finishRevision.
func (s *running) findLateWrites(ctx context.Context, r *Result, finishRevision int64) {
	newest, err := s.revision(ctx)
	if err != nil { // the import is complete without it
		newest = r.SourceRevision
	}
	r.Missed = max(newest-r.SourceRevision, 0)
	r.ClientsWrote = newest > finishRevision && !s.onlyExpiries(ctx, finishRevision, newest)
}

// onlyExpiries reports whether the revisions above imported, up to newest, are known to delete nothing but keys with a
// lease. Leases go on expiring after all clients have stopped, and the target has these leases too.
func (s *running) onlyExpiries(ctx context.Context, imported, newest int64) bool {
	ctx, cancel := context.WithTimeout(ctx, missedTimeout)
	defer cancel()
	create := &pb.WatchCreateRequest{Key: allKeys, RangeEnd: allKeys, StartRevision: imported + 1, PrevKv: true}
	err := s.watchWith(ctx, create, func(r *pb.WatchResponse) error {
		for _, e := range r.Events {
			if e.Type != mvccpb.DELETE || e.PrevKv.GetLease() == 0 {
				return errClientWrote
			}
		}
		if n := len(r.Events); n > 0 && r.Events[n-1].Kv.ModRevision >= newest {
			return errAllExamined
		}
		return nil
	})
	return errors.Is(err, errAllExamined)
}
