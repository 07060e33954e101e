package standby

import (
	"context"
	"errors"
	"time"

	"golang.org/x/sync/errgroup"

	pb "github.com/kiloraft/kiloraft/api/standbypb"
	"github.com/kiloraft/kiloraft/network/retry"
	"github.com/kiloraft/kiloraft/shard"
)

const (
	pieceInterval    = 100 * time.Millisecond // at which a piece is sent that is not full
	questionInterval = 250 * time.Millisecond // between questions for the source's revision
	pollInterval     = 2 * time.Second        // of leases, users and the hold
	checkInterval    = 30 * time.Second       // of history.renew, and of compactions
	watchSilenceMax  = 30 * time.Second       // while the source has newer revisions
	questionsMax     = 4096                   // that wait for the position
)

var errReached = errors.New("the position is reached")

// follow feeds the standby until done reports true. done is asked after each sealed piece.
func (s *session) follow(ctx context.Context, done func() bool) error {
	resumed := s.history.unfinished != nil
	for differs := resumed || s.isCopying(); ; differs, resumed = true, false {
		var err error
		if differs {
			err = s.sendDifference(ctx)
		}
		if err == nil && resumed { // the source may have another name by now
			err = s.attach(ctx)
		}
		if err == nil {
			s.cfg.Log.Info("following", "source", s.status().Record.Source.Name, "position", uint64(s.position()))
			err = s.followEvents(ctx, done)
		}
		if !isCompacted(err) && !errors.Is(err, errNoEvents) {
			return err
		}
		s.cfg.Log.Warn("comparing all keys, because events are missing", "error", err)
		if err := s.attach(ctx); err != nil {
			return err
		}
	}
}

func (s *session) followEvents(ctx context.Context, done func() bool) error {
	tasks, ctx := errgroup.WithContext(ctx)
	position := s.position()
	c := newCollector(s.status().Record.Position)
	tasks.Go(func() error {
		return s.source.watch(ctx, position, func(e events) error {
			if e.unfit != nil {
				return e.unfit
			}
			return send(ctx, c.events, e)
		})
	})
	tasks.Go(func() error { return s.keepAsking(ctx, c.answers) })
	tasks.Go(func() error { return c.run(ctx) })
	tasks.Go(func() error {
		for p := range c.pieces {
			if err := s.write(ctx, p); err != nil {
				return err
			}
			if p.seal != nil && done() {
				return errReached
			}
		}
		return nil
	})
	poll := func(task string, interval time.Duration, do func() error) {
		tasks.Go(func() error { return s.poll(ctx, task, interval, do) })
	}
	if s.status().Record.Attempt == 0 { // a promotion does these itself
		poll("copy the leases", pollInterval, func() error { return s.leases.sync(ctx, rereadNone) })
		poll("copy users and limits", pollInterval, func() error { return s.syncAccess(ctx, accessAgeMax) })
		poll("retain history on the source",
			pollInterval, func() error { return s.source.hold(ctx, s.status().Id, s.position()) })
		poll("apply the source's compaction", checkInterval, func() error { return s.followCompaction(ctx) })
		poll("check the source", checkInterval, func() error { return s.history.renew(ctx, s.status()) })
	}
	if err := tasks.Wait(); err != errReached {
		return err
	}
	return nil
}

func (s *session) keepAsking(ctx context.Context, answers chan<- *pb.Checkpoint) error {
	for ; ; _ = retry.Sleep(ctx, questionInterval) {
		newest, err := s.ask(ctx)
		if err == nil && s.failingPolls.Load() == 0 {
			err = send(ctx, answers, newest)
		}
		if err != nil {
			return err
		}
	}
}

// poll repeats a task for at most a fifth of the time. While it fails the position advances, but the lag rises.
func (s *session) poll(ctx context.Context, task string, interval time.Duration, do func() error) error {
	var failing int32
	setFailing := func(n int32) { s.failingPolls.Add(n - failing); failing = n }
	defer setFailing(0)
	for {
		began, pause := time.Now(), interval
		switch err := do(); {
		case isRefusal(err) || errors.Is(err, errRestarted):
			return err
		case err == nil:
			setFailing(0)
		case ctx.Err() == nil && !errors.Is(err, shard.ErrConflict):
			s.cfg.Log.Warn("cannot "+task+"; retrying", "error", err)
			setFailing(1)
			pause = pollInterval
		}
		if err := retry.Sleep(ctx, max(pause, 4*time.Since(began))); err != nil {
			return err
		}
	}
}

func send[T any](ctx context.Context, c chan<- T, value T) error {
	select {
	case c <- value:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
