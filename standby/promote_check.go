package standby

import (
	"cmp"
	"context"
	"fmt"

	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	pb "github.com/kiloraft/kiloraft/api/standbypb"
	"github.com/kiloraft/kiloraft/node/standbykeeper"
	"github.com/kiloraft/kiloraft/shard"
)

// CheckPromotion makes the checks with which Promote begins, and changes nothing.
func CheckPromotion(ctx context.Context, cfg Config) error {
	p, err := preparePromotion(ctx, cfg)
	if err != nil {
		return err
	}
	p.source.Close()
	if _, isEtcd := p.source.(*etcd); isEtcd && cfg.AwaitConfirmation == nil && !cfg.AssumeStopped {
		cfg.Say("note: without a terminal, the promotion itself requires --await-confirmation or --yes")
	}
	if lag, _ := standbykeeper.Lag(p.status); lag >= lagMax {
		cfg.Say("warning: the lag is above 5s; a promotion waits up to one minute for the standby to catch up")
	}
	return nil
}

// preparePromotion returns a promotion without known obstacles. The caller closes its source.
func preparePromotion(ctx context.Context, cfg Config) (*promotion, error) {
	status, err := readWhole(ctx, cfg.Standby)
	if err != nil {
		return nil, err
	}
	p := &promotion{cfg: cfg, status: status}
	if p.source, err = connect(ctx, cfg, status); err != nil {
		return nil, p.advise(err)
	}
	p.history = newHistory(cfg, p.source)
	if err := p.check(ctx); err != nil {
		p.source.Close()
		return nil, p.advise(err)
	}
	return p, nil
}

// check finds before the fence what would fail after it. It also reads what is slow the first time.
func (p *promotion) check(ctx context.Context) (err error) {
	if err := cmp.Or(p.cfg.Standby.checkHandover(ctx), p.source.checkHandover(ctx)); err != nil {
		return err
	}
	if e, ok := p.source.(*etcd); ok && p.cfg.AssumeStopped {
		e.warnOfUnconfirmedStop(p.cfg.Say)
	}
	if p.status.Record.State != pb.State_DRAINED {
		if _, err := p.history.establish(ctx, p.status); err != nil {
			return err
		}
	}
	if p.status.Record.Attempt == 0 { // else the source may be fenced, and these checks have passed before
		if err := p.checkNewAttempt(ctx); err != nil {
			return err
		}
	}
	if _, err := p.source.access(ctx, accessAgeMax); err != nil {
		return err
	}
	p.continuity, err = p.cfg.Standby.continuity(ctx)
	return err
}

func (p *promotion) checkNewAttempt(ctx context.Context) error {
	if err := compareCounts(ctx, p.cfg.Standby, p.source, positionOf(p.status)); err != nil && !isCompacted(err) {
		return err
	}
	if _, err := p.source.listLeases(ctx); err != nil {
		return err
	}
	if err := checkPins(ctx, p.cfg, p.source, p.status); err != nil {
		return err
	}
	standby, err := p.cfg.Standby.nodes.Status(ctx, &kiloraftpb.StatusRequest{})
	for _, problem := range standby.GetProblems() {
		p.cfg.Say("warning: the standby reports: " + problem)
	}
	if err != nil || p.cfg.SkipClientCheck {
		return err
	}
	list, err := p.cfg.Standby.nodes.ListNodes(ctx, &kiloraftpb.ListNodesRequest{})
	if err != nil {
		return err
	}
	return p.source.checkClients(ctx, list.Nodes, p.cfg.Say)
}

func compareCounts(ctx context.Context, standby *Cluster, source Source, at shard.Revision) error {
	theirs, sourceErr := source.count(ctx, at)
	ours, err := standby.count(ctx, at)
	if err = cmp.Or(err, sourceErr); err == nil && theirs != ours {
		return fmt.Errorf("the source has %d keys, but the standby has %d; run `kiloraft standby verify`", theirs, ours)
	}
	return err
}
