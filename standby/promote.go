package standby

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sync/errgroup"

	pb "github.com/kiloraft/kiloraft/api/standbypb"
	"github.com/kiloraft/kiloraft/network/retry"
	"github.com/kiloraft/kiloraft/node/standbykeeper"
	"github.com/kiloraft/kiloraft/shard"
)

const (
	// lagMax is the lag from which the source is not fenced. The standby has catchUpTimeout to get below it.
	lagMax         = 5 * time.Second
	catchUpTimeout = time.Minute
	// drainTimeout is how long a fence may last before the standby has everything.
	drainTimeout = 30 * time.Second
)

var errAttemptOver = errors.New("another command has taken over, finished or cancelled the promotion")

// promotion is one command's part of an attempt.
type promotion struct {
	cfg    Config
	source Source
	status *pb.Status // of the standby, after this command's last request
	fence  *pb.Fence
	// mayHaveFenced is false only while this command knows that the attempt has never fenced the source.
	mayHaveFenced bool

	history    *history
	continuity *pb.Continuity // of the standby, for a source that follows it in turn
}

// Promote makes a planned promotion, or resumes one. It cancels it when ctx ends, or if it fails before the standby has
// everything. The error may be ErrPromoted.
func Promote(ctx context.Context, cfg Config) error {
	p, err := preparePromotion(ctx, cfg)
	if err != nil {
		return err
	}
	defer p.source.Close()
	if _, isEtcd := p.source.(*etcd); isEtcd && cfg.AwaitConfirmation == nil && !cfg.AssumeStopped {
		return p.advise(errUnconfirmedStop)
	}
	if err := p.run(ctx); err != nil {
		return p.abandon(ctx, err)
	}
	return nil
}

func (p *promotion) run(ctx context.Context) error {
	if attempt := p.status.Record.Attempt; attempt != 0 {
		p.fence, p.mayHaveFenced = &pb.Fence{Standby: p.status.Id, Attempt: attempt}, true
	}
	for drained := p.status.Record.State == pb.State_DRAINED; ; drained = false {
		if !drained {
			if err := p.drain(ctx); err != nil {
				return err
			}
		}
		err := p.silence(ctx)
		if err == nil {
			return p.decide(ctx)
		}
		if !errors.Is(err, errFenceLifted) {
			return err
		}
		p.cfg.Say("Do not stop etcd yet: its alarm was disarmed, or its users have changed.")
	}
}

// step is not interrupted: the command must learn which attempt it has to cancel.
func (p *promotion) step(ctx context.Context, step pb.Step, fence *pb.Fence) error {
	q := &pb.SwitchRequest{Step: step, Sequence: p.status.Record.Sequence, Fence: fence}
	status, err := p.cfg.Standby.step(context.WithoutCancel(ctx), q)
	if err == nil {
		p.status = status
	}
	return err
}

// drain fences the source, and gives the standby all that it has.
func (p *promotion) drain(ctx context.Context) (err error) {
	if err := p.step(ctx, pb.Step_DRAIN, p.fence); err != nil {
		return err
	}
	p.fence = &pb.Fence{Standby: p.status.Id, Attempt: p.status.Record.Attempt}
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	deadline := time.AfterFunc(catchUpTimeout, func() {
		fail(errors.New("the standby did not catch up in time; " +
			"wait for `kiloraft standby run` to bring the lag below 5s"))
	})
	defer deadline.Stop()
	defer func() { err = cmp.Or(context.Cause(ctx), err) }()

	s, err := newSession(ctx, p.history, p.status)
	if err != nil {
		return err
	}
	frozen, err := p.settleUsers(ctx, s)
	if err != nil {
		return err
	}
	if err := s.approach(ctx); err != nil {
		return err
	}
	deadline.Reset(drainTimeout)
	p.mayHaveFenced = true
	last, err := p.source.fence(ctx, p.fence)
	if err != nil {
		return err
	}
	p.cfg.Say(fmt.Sprintf("the source is fenced at revision %d", last))
	finishUsers := func(ctx context.Context) error { return s.syncAccess(ctx, 0) }
	if frozen {
		finishUsers = p.checkFrozenUsers
	}
	err = s.finish(ctx, last, finishUsers)
	p.status = s.status()
	return err
}

// approach leaves as little as it can for the time of the fence.
func (s *session) approach(ctx context.Context) error {
	if err := s.leases.sync(ctx, rereadAll); err != nil {
		return err
	}
	began := s.now()
	return s.follow(ctx, func() bool {
		lag, _ := standbykeeper.Lag(s.status())
		return s.status().Record.Position.Time >= began && lag < lagMax
	})
}

// finish brings the standby to the last revision of a fenced source.
func (s *session) finish(ctx context.Context, last shard.Revision, finishUsers func(context.Context) error) error {
	if reached := func() bool { return s.position() >= last }; !reached() {
		if err := s.follow(ctx, reached); err != nil {
			return err
		}
	}
	var tasks errgroup.Group
	tasks.Go(func() error { return s.leases.sync(ctx, rereadNamed) })
	tasks.Go(func() error { return finishUsers(ctx) })
	tasks.Go(func() error { return s.syncPins(ctx, last) })
	tasks.Go(func() error {
		_, err := checkSource(ctx, s.cfg.Standby, s.source, s.status())
		return err
	})
	tasks.Go(func() error { return compareCounts(ctx, s.cfg.Standby, s.source, s.position()) })
	if err := tasks.Wait(); err != nil {
		return err
	}
	return s.history.confirm(ctx, s.status())
}

func (p *promotion) silence(ctx context.Context) error {
	access, err := p.cfg.Standby.access(ctx, 0)
	if err != nil {
		return err
	}
	ctx, end := context.WithCancelCause(ctx)
	defer end(nil)
	go func(attempt uint64) {
		for ; ctx.Err() == nil; _ = retry.Sleep(ctx, retryInterval) {
			if s, err := p.cfg.Standby.Status(ctx); err == nil && s.Record.Attempt != attempt {
				end(errAttemptOver)
			}
		}
	}(p.fence.Attempt)
	err = p.source.silence(ctx, handover{fence: p.fence, position: positionOf(p.status), policy: access.Policy,
		continuity: p.continuity, awaitConfirmation: p.cfg.AwaitConfirmation,
		say: p.cfg.Say, drained: func() error { return p.step(ctx, pb.Step_END_DRAIN, nil) }})
	if err != nil {
		return cmp.Or(context.Cause(ctx), err)
	}
	return nil
}

func (p *promotion) decide(ctx context.Context) error {
	if _, follows := p.source.(*Cluster); follows {
		return p.step(ctx, pb.Step_DECIDE, p.fence)
	}
	return p.step(ctx, pb.Step_DECIDE, nil)
}

// abandon leaves a cluster that serves if it can, and otherwise says how to go on.
func (p *promotion) abandon(ctx context.Context, cause error) error {
	interrupted := ctx.Err() != nil
	ctx = context.WithoutCancel(ctx)
	if errors.Is(cause, shard.ErrConflict) {
		cause = errors.New("another command has changed the standby, or one of its nodes has failed")
	}
	status, err := p.cfg.Standby.asStandby(p.cfg.Standby.Status(ctx))
	switch {
	case errors.Is(err, ErrPromoted):
		if _, err := p.cfg.Standby.settled(ctx); err != nil {
			return fmt.Errorf("%w; the promotion is committed and will complete once every shard has a leader", err)
		}
		return nil
	case err != nil:
		return p.advise(cause)
	case status.Record.Source.GetId() != p.status.Record.Source.GetId(): // it has served since, so the fence stays
		return errAttemptOver
	}
	p.status = status
	switch {
	case p.fence == nil:
		return p.advise(cause)
	case status.Record.Attempt != p.fence.Attempt: // the fence may have arrived after the other command's lift
		return errors.Join(errAttemptOver, p.source.lift(ctx, p.fence))
	case status.Record.State == pb.State_DRAINED && !interrupted: // the operator may be stopping etcd
		return p.advise(cause)
	}
	switch err := cancelAttempt(ctx, p.cfg, p.mayHaveFenced); {
	case errors.Is(err, errUsersChanged):
		return err
	case err != nil:
		return fmt.Errorf("%v; failed to cancel the promotion: %w", cause, err)
	}
	return fmt.Errorf("%v; cancelled the promotion and lifted the fence on the source", cause)
}

func (p *promotion) advise(err error) error {
	switch p.status.Record.State {
	case pb.State_DRAINED:
		return fmt.Errorf("%v; the standby has all writes up to the fence: run the command again to resume, "+
			"or pass --cancel. If the entire source is stopped and etcd's alarm was never disarmed, "+
			"pass --source-stopped", err)
	case pb.State_DRAINING:
		return fmt.Errorf("%v; the source may be fenced: run the command again to resume, or pass --cancel", err)
	}
	return fmt.Errorf("%w; nothing was changed", err)
}
