package standby

import (
	"context"
	"errors"
	"fmt"
	"time"

	pb "github.com/kiloraft/kiloraft/api/standbypb"
	"github.com/kiloraft/kiloraft/migrate/bulkload"
	"github.com/kiloraft/kiloraft/migrate/etcdimport"
	"github.com/kiloraft/kiloraft/network/retry"
	"github.com/kiloraft/kiloraft/node/standbykeeper"
	"github.com/kiloraft/kiloraft/shard"
)

// This file has the operator's decisions, which a planned promotion cannot make by itself.

// Cancel takes a planned promotion back, and lifts the standby's fences. It changes nothing unless the source answers.
func Cancel(ctx context.Context, cfg Config) error { return cancelAttempt(ctx, cfg, true) }

func cancelAttempt(ctx context.Context, cfg Config, mayHaveFenced bool) error {
	status, err := cfg.Standby.asStandby(cfg.Standby.Status(ctx))
	if err != nil {
		return err
	}
	if status.Record.Fence != nil && status.Record.Attempt == 0 {
		return errHandsOver
	}
	p := &promotion{cfg: cfg, status: status}
	source, err := connect(ctx, cfg, status)
	if err != nil {
		return p.advise(err)
	}
	defer source.Close()
	p.source = source
	if mayHaveFenced && status.Record.Attempt != 0 {
		err = p.liftAndCheckUsers(ctx)
	}
	if errors.Is(err, errUsersChanged) {
		return fmt.Errorf("%w. The fence is lifted, and replication is paused so that the standby keeps the earlier "+
			"users. Undo the changes in etcd, or review them and pass --accept-user-changes. Then run "+
			"`kiloraft standby promote` again, or with --cancel to resume replication", err)
	}
	if err == nil {
		err = p.step(ctx, pb.Step_CANCEL, nil)
	}
	if err == nil { // an attempt is the sequence number at its beginning
		err = source.lift(ctx, &pb.Fence{Standby: status.Id, Attempt: p.status.Record.Sequence})
	}
	if err != nil {
		return fmt.Errorf("%w; the source may still be fenced: run `kiloraft standby promote --cancel` again", err)
	}
	return nil
}

// liftAndCheckUsers precedes the end of an attempt, and does nothing unless its users are frozen. Anybody can change
// them until the fence is lifted, so they are compared afterwards.
func (p *promotion) liftAndCheckUsers(ctx context.Context) error {
	if frozen, err := p.freezesUsers(ctx); err != nil || !frozen {
		return err
	}
	fence := &pb.Fence{Standby: p.status.Id, Attempt: p.status.Record.Attempt}
	if p.status.Record.State == pb.State_DRAINED { // or else --source-stopped would lose the writes that follow
		if err := p.step(ctx, pb.Step_DRAIN, fence); err != nil {
			return err
		}
	}
	if err := p.source.lift(ctx, fence); err != nil {
		return err
	}
	return p.checkFrozenUsers(ctx)
}

// PromoteStopped ends a planned promotion on the operator's word that the source has stopped.
func PromoteStopped(ctx context.Context, cfg Config) error {
	status, err := readWhole(ctx, cfg.Standby)
	if err != nil {
		return err
	}
	if status.Record.State != pb.State_DRAINED {
		return fmt.Errorf("the standby is %s, not drained, so it may be missing writes; "+
			"promote it while the source is running, or pass --accept-loss", standbykeeper.StateName(status.Record))
	}
	short, cancel := context.WithTimeout(ctx, memberTimeout)
	defer cancel()
	switch source, err := cfg.Connect(short); {
	case etcdimport.IsDenied(err) || retry.IsFinal(err):
		return fmt.Errorf("%w; the source may still be running", err)
	case err == nil:
		defer source.Close()
		if id, _ := source.id(short); id != status.Id { // else its address was moved to the standby
			return errors.New("the source is still responding; stop the entire source cluster, " +
				"or omit --source-stopped")
		}
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	return (&promotion{cfg: cfg, status: status}).step(ctx, pb.Step_DECIDE, nil)
}

// AcceptLoss promotes the standby at its position, if confirm agrees. It never calls the source. Revisions jump as
// after a restore, and at least to least. It also takes a fenced source whose standby is lost.
func AcceptLoss(ctx context.Context, cfg Config, least shard.Revision, confirm func(*pb.Status) error) error {
	c := cfg.Standby
	status, err := readWhole(ctx, c)
	if err != nil && !errors.Is(err, errHandsOver) {
		return err
	}
	recoveries, err := c.recoveries(ctx)
	if err != nil {
		return err
	}
	if hasNewRecovery(status, recoveries) {
		cfg.Say("warning: a shard of the standby was recovered, so writes before its position may also be missing")
	}
	if err := confirm(status); err != nil {
		return err
	}
	if r := status.Record; r.State == pb.State_FENCED {
		q := &pb.SwitchRequest{Step: pb.Step_DEMOTE, Fence: r.Fence, Revision: r.Position.GetRevision()}
		if status, err = c.step(ctx, q); err != nil {
			return err
		}
	}
	history := bulkload.History{Highest: positionOf(status), Time: time.Unix(0, status.Record.Position.Time)}
	first, err := bulkload.Target{Cluster: c.nodes}.FirstRevision(ctx, history, least, cfg.Say)
	if err != nil {
		return err
	}
	_, err = c.step(ctx, &pb.SwitchRequest{Step: pb.Step_ACCEPT_LOSS, Revision: uint64(first)})
	if s, readErr := c.settled(ctx); readErr == nil && standbykeeper.Serves(s.Record) { // only the answer may be lost
		return nil
	}
	return err
}
