package etcdimport

// Invariant: the target has all revisions of the source up to Result.SourceRevision whenever the batch is empty.
//
// Each revision of etcd has an event in a watch of all keys. So the events alone show how far the import has come. Progress
// notifications are not used: older versions of etcd send them ahead of events.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"golang.org/x/sync/semaphore"
	"google.golang.org/protobuf/proto"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/migrate/bulkload"
	"github.com/kiloraft/kiloraft/network/retry"
)

const (
	// pollInterval is the time between two looks at the source's revision and leases. An import that reaches that revision
	// within the same time is caught up.
	pollInterval = time.Second
	// copiesMax bounds the copies in a row after which the import does not catch up.
	copiesMax = 5
	// Below cluster version 16 each write of a key is repeated only while at most exactEventsMax events wait. Beyond that
	// the writes of a key may share a batch and count as one: a round trip for each could not keep up with etcd.
	exactEventsMax = 100
	// Bounds of the responses of a watch that wait. A larger one waits alone.
	feedResponsesMax = 4096
	feedBytesMax     = 32 << 20
)

// FromEtcd copies a running etcd, and follows it until finish is closed. It returns when the target has all that the source had
// acknowledged by then. After the first copy and before finish, it outlasts any outage of the source. The end of ctx abandons
// the import. It fails with the errors of this package, and with those of source and target.
func FromEtcd(ctx context.Context, cfg Config, e Etcd, finish <-chan struct{}) (Result, error) {
	s, err := connect(ctx, e)
	if err != nil {
		return Result{}, err
	}
	defer s.client.Close()
	if !cfg.SkipV2Keys && ServesV2Keys(ctx, e) {
		return Result{}, ErrV2Keys
	}
	return fromRunning(ctx, cfg, s, finish)
}

func fromRunning(ctx context.Context, cfg Config, s *running, finish <-chan struct{}) (Result, error) {
	f := &follower{etcd: s, finish: finish}
	result, err := run(ctx, cfg, s, func(m *importer, ctx context.Context) error {
		f.importer = m
		return f.run(ctx)
	})
	if err == nil {
		s.findLateWrites(ctx, &result, f.finishRevision)
	}
	return result, err
}

// follower is an import from a running etcd.
type follower struct {
	*importer
	etcd   *running
	finish <-chan struct{}
	copies int // since the import was last caught up

	wasBehind bool

	// For checkHistory:
	log     LogPosition // at the beginning
	lastPut *mvccpb.KeyValue

	// For awaitQuiet:
	changedAt      time.Time // is not before the source's write of Result.SourceRevision
	finishRevision int64     // the source's newest one when the import began to finish; 0: it has not
	quietAt        time.Time // the end of the quiet period after that revision
}

func (f *follower) finishing() bool {
	select {
	case <-f.finish:
		return true
	default:
		return false
	}
}

func (f *follower) run(ctx context.Context) error {
	for needsCopy := true; ; {
		lastTry := f.finishing() || f.result.SourceRevision == 0
		err := f.checkHistory(ctx)
		switch {
		case err != nil: // handled below
		case !needsCopy:
			err = f.follow(ctx)
		case f.result.SourceRevision == 0:
			err = f.firstCopy(ctx)
		default:
			err = f.copy(ctx)
		}
		switch {
		case err == nil && needsCopy:
			needsCopy, f.changedAt = false, time.Now()
		case errors.Is(err, errCompacted):
			if f.copies++; f.copies == copiesMax {
				return fmt.Errorf("%w, %d times in a row; make it compact less often, import a snapshot, "+
					"or use `kiloraft standby run`, whose copy outlasts compactions", err, copiesMax)
			}
			f.Warn(err.Error() + "; reading all keys again")
			needsCopy = true
		case errors.Is(err, errUnavailable) && !lastTry:
			f.Warn(err.Error() + "; trying again")
			if err := retry.Sleep(ctx, retryBackoff); err != nil {
				return err
			}
		default:
			return err
		}
	}
}

// follow applies the events of one watch. It returns nil when the import has finished.
func (f *follower) follow(ctx context.Context) error {
	// The watch begins one revision early: older versions of etcd omit the deletes of the compacted revision.
	events := startFeed(ctx, f.etcd, f.result.SourceRevision)
	defer events.stop()
	for {
		last := f.finishing()
		if err := f.syncUsers(ctx); err != nil {
			return err
		}
		if err := f.catchUp(ctx, events); err != nil {
			return err
		}
		if last {
			return f.awaitQuiet(ctx, events)
		}
		if err := f.leases.sync(ctx); err != nil {
			return err
		}
		if err := f.applyFor(ctx, events, pollInterval, f.finish); err != nil {
			return err
		}
	}
}

// catchUp applies all events up to the source's newest revision.
func (f *follower) catchUp(ctx context.Context, events *feed) error {
	newest, err := f.etcd.revision(ctx)
	if err != nil {
		return err
	}
	if newest < f.result.SourceRevision {
		return fmt.Errorf("etcd's revision went back from %d to %d: it may have been restored", f.result.SourceRevision, newest)
	}
	began, phase := time.Now(), CaughtUp
	for f.result.SourceRevision < newest {
		select {
		case r := <-events.responses:
			if err := f.apply(ctx, events, r); err != nil {
				return err
			}
		case <-time.After(f.etcd.timeout):
			return fmt.Errorf("%w: its watch is silent after revision %d of %d", errUnavailable, f.result.SourceRevision, newest)
		}
		if time.Since(began) > pollInterval {
			if f.order == bulkload.OrderByBatches && !f.wasBehind {
				f.Warn("etcd's writes are ahead, because keys are created one at a time; start over if the import does not " +
					"catch up: " + bulkload.FasterOrder)
			}
			phase, f.wasBehind = CatchingUp, true
			f.Progress(Progress{Phase: phase, Done: min(f.result.SourceRevision, newest), Total: newest})
		}
	}
	f.copies = 0
	if phase == CaughtUp {
		f.Progress(Progress{Phase: phase, Done: newest, Total: newest})
	}
	return nil
}

// applyFor applies events until d has passed, or stop is closed.
func (f *follower) applyFor(ctx context.Context, events *feed, d time.Duration, stop <-chan struct{}) error {
	for poll := time.After(d); ; {
		select {
		case <-poll:
			return nil
		case <-stop:
			return nil
		case r := <-events.responses:
			if err := f.apply(ctx, events, r); err != nil {
				return err
			}
		}
	}
}

// apply writes the events of a response, and of those that wait behind it. A nil response is the end of the feed.
func (f *follower) apply(ctx context.Context, events *feed, r *pb.WatchResponse) error {
	if r == nil {
		return events.err
	}
	all := r.Events
	bytes := weight(r)
	for range len(events.responses) {
		r = <-events.responses
		all, bytes = append(all, r.Events...), bytes+weight(r)
	}
	events.room.Release(bytes)
	all = slices.DeleteFunc(all, func(e *mvccpb.Event) bool { return e.Kv.ModRevision <= f.result.SourceRevision })
	if len(all) == 0 {
		return nil
	}
	// Users and leases come first. After that only the target can fail, and no event is ever applied twice.
	if err := f.syncUsers(ctx); err != nil {
		return err
	}
	var ids []int64
	for _, e := range all {
		ids = append(ids, e.Kv.Lease)
	}
	slices.Sort(ids)
	if err := forEach(ctx, slices.Compact(ids), f.leases.need); err != nil {
		return err
	}
	if err := f.writeEvents(ctx, all); err != nil {
		return err
	}
	last := all[len(all)-1]
	if last.Type == mvccpb.Event_PUT {
		f.lastPut = last.Kv
	}
	f.result.SourceRevision, f.changedAt = last.Kv.ModRevision, time.Now()
	f.result.Changes += int64(len(all))
	return nil
}

// writeEvents writes the events of each revision as a group.
func (f *follower) writeEvents(ctx context.Context, events []*mvccpb.Event) error {
	var g group
	for i, e := range events {
		stored, err := f.admit(e.Kv)
		switch {
		case err != nil:
			return err
		case stored && e.Type == mvccpb.Event_PUT:
			g = append(g, putOf(e.Kv, e.Kv.Version == 1))
		case len(e.Kv.Key) <= client.KeyBytesMax: // a skipped value must not leave the one before it
			g = append(g, write{op: client.DeleteOp(e.Kv.Key)})
		}
		if i+1 < len(events) && events[i+1].Kv.ModRevision == e.Kv.ModRevision {
			continue
		}
		if f.order != bulkload.OrderInBatch && len(events) <= exactEventsMax && f.batch.overlaps(g) {
			if err := f.flush(ctx); err != nil {
				return err
			}
		}
		if err := f.add(ctx, g); err != nil {
			return err
		}
		g = nil
	}
	return f.flush(ctx)
}

// feed receives the responses of a watch while earlier ones are written.
type feed struct {
	responses chan *pb.WatchResponse
	room      *semaphore.Weighted // the reader of responses releases their weight
	err       error               // is set before responses is closed
	stop      func()              // ends the watch and waits for that
}

func weight(r *pb.WatchResponse) int64 { return int64(min(proto.Size(r), feedBytesMax)) }

func startFeed(ctx context.Context, s *running, start int64) *feed {
	ctx, cancel := context.WithCancel(ctx)
	var watching sync.WaitGroup
	f := &feed{responses: make(chan *pb.WatchResponse, feedResponsesMax), room: semaphore.NewWeighted(feedBytesMax),
		stop: func() { cancel(); watching.Wait() }}
	watching.Go(func() {
		defer close(f.responses)
		err := s.watch(ctx, start, func(r *pb.WatchResponse) error {
			if err := f.room.Acquire(ctx, weight(r)); err != nil {
				return err
			}
			select {
			case f.responses <- r:
			case <-ctx.Done():
			}
			return ctx.Err()
		})
		f.err = cmp.Or(ctx.Err(), err)
	})
	return f
}
