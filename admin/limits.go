package admin

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/kiloraft/kiloraft/access/limits"
	"github.com/kiloraft/kiloraft/api"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/node/ask"
	"github.com/kiloraft/kiloraft/rpc/await"
	"github.com/kiloraft/kiloraft/shard"
)

// limitsRefreshTimeout is how long a change of the limits waits for a node. One that misses it follows with the settings.
const limitsRefreshTimeout = 2 * time.Second

// ListLimits reads the limits from the meta shard, and adds what their targets use.
func (s *Service) ListLimits(ctx context.Context, q *pb.ListLimitsRequest) (*pb.ListLimitsResponse, error) {
	set, err := s.readLimits(ctx)
	if err != nil {
		return nil, err
	}
	r := &pb.ListLimitsResponse{}
	for _, l := range set.All() {
		r.Limits = append(r.Limits, &pb.LimitInfo{Limit: api.FromLimit(l)})
	}
	if q.WithoutUse || len(r.Limits) == 0 {
		return r, nil
	}
	v, err := s.viewOfUses(ctx, set)
	if err != nil {
		return nil, err
	}
	r.Limits = v.limitsWithUse(set)
	return r, nil
}

// SetLimit creates or changes a limit. A prefix gets its borders first, so that it has shards of its own when the limit applies.
func (s *Service) SetLimit(ctx context.Context, q *pb.SetLimitRequest) (*pb.SetLimitResponse, error) {
	target := limits.Target{Prefix: string(q.Prefix), User: q.User}
	edit := func(current *limits.Set) (*limits.Set, error) {
		l, _ := current.Find(target)
		return current.With(limits.Limit{Target: target, Keys: givenOr(q.Keys, l.Keys), Bytes: givenOr(q.Bytes, l.Bytes), Rate: givenOr(q.Rate, l.Rate)})
	}
	if err := s.requireServing(ctx); err != nil {
		return nil, err
	}
	before, err := s.readLimits(ctx)
	if err != nil {
		return nil, err
	}
	after, err := edit(before) // a limit that is refused leaves no borders
	if err != nil {
		return nil, err
	}
	r := &pb.SetLimitResponse{}
	if previous, found := before.Find(target); found {
		r.Previous = api.FromLimit(previous)
	}
	borders := target.Borders()
	if q.HasBorders {
		borders = nil
	}
	if r.Borders, err = s.keepBorders(ctx, borders, q.DryRun); err != nil {
		if late, ok := errors.AsType[*shard.InternalError](err); ok {
			err = notReadyf("the limit was not set; try again, with a longer --timeout if a node is unreachable: %s", late.Reason)
		}
		return nil, err
	}
	if !q.DryRun {
		// The record that is committed may have a later change of this limit, so the answer is this edit's result.
		var own atomic.Pointer[limits.Set]
		_, r.SilentNodes, err = s.changeOwnLimits(ctx, func(current *limits.Set) (*limits.Set, error) {
			next, err := edit(current)
			own.Store(next)
			return next, err
		})
		if err != nil {
			return nil, err
		}
		after = own.Load()
	}
	l, _ := after.Find(target)
	r.Limit = api.FromLimit(l)
	return r, nil
}

func givenOr(given *uint64, otherwise uint64) uint64 {
	if given != nil {
		return *given
	}
	return otherwise
}

// RemoveLimit removes a limit, and then makes those of its borders mergeable that no other limit needs.
func (s *Service) RemoveLimit(ctx context.Context, q *pb.RemoveLimitRequest) (*pb.RemoveLimitResponse, error) {
	target := limits.Target{Prefix: string(q.Prefix), User: q.User}
	if err := target.Check(); err != nil {
		return nil, err
	}
	if err := s.requireServing(ctx); err != nil {
		return nil, err
	}
	before, err := s.readLimits(ctx)
	if err != nil {
		return nil, err
	}
	removed, found := before.Find(target)
	if !found {
		return &pb.RemoveLimitResponse{}, nil
	}
	r := &pb.RemoveLimitResponse{Removed: api.FromLimit(removed)}
	after := before.Without(target)
	if !q.DryRun {
		edit := func(current *limits.Set) (*limits.Set, error) { return current.Without(target), nil }
		after, r.SilentNodes, err = s.changeOwnLimits(ctx, edit)
	}
	if err != nil {
		return nil, err
	}
	if q.KeepBorders {
		return r, nil
	}
	if r.Borders, err = s.releaseBordersOf(ctx, target, after, q.DryRun); err != nil {
		return nil, notReadyf("the limit was removed, but its shard boundaries may still be kept; release them with `kiloraft shard unsplit`: %v", err)
	}
	return r, nil
}

// ImportLimits sets many limits during a restore. The cluster's own stay: whoever has prepared it knows its machines.
func (s *Service) ImportLimits(ctx context.Context, q *pb.ImportLimitsRequest) (*pb.ImportLimitsResponse, error) {
	var imported []limits.Limit
	for _, m := range q.Limits {
		imported = append(imported, api.ToLimit(m))
	}
	before, err := s.readLimits(ctx)
	if err != nil {
		return nil, err
	}
	after, err := before.With(slices.Concat(imported, before.All())...)
	if err != nil {
		return nil, err
	}
	if err := s.requireLoading(ctx, q.RestoreId); err != nil {
		return nil, err
	}
	err = s.swapLimits(ctx, before, after)
	r := &pb.ImportLimitsResponse{}
	for _, l := range imported {
		if set, _ := after.Find(l.Target); set != l {
			r.LeftOut = append(r.LeftOut, api.FromLimit(l))
		}
	}
	return r, err
}

// swapLimits replaces limits that were read before. A slow call must not undo what an operator has changed since.
func (s *Service) swapLimits(ctx context.Context, before, after *limits.Set) error {
	var borders [][]byte
	for _, key := range slices.Sorted(maps.Keys(after.Borders())) {
		borders = append(borders, []byte(key))
	}
	if _, err := s.keepBorders(ctx, borders, false); err != nil {
		return err
	}
	_, _, err := s.changeLimits(ctx, func(current *limits.Set) (*limits.Set, error) {
		if !current.Equal(before) && !current.Equal(after) {
			return nil, shard.ErrBusy
		}
		return after, nil
	})
	return err
}

func (s *Service) readLimits(ctx context.Context) (*limits.Set, error) {
	record, err := await.Meta(ctx, func(done func(*catalog.LimitsRecord, error)) { s.cfg.Catalog.ReadLimits(nil, done) })
	if err != nil {
		return nil, err
	}
	return record.Set, nil
}

// changeOwnLimits acknowledges an operator's change only if it precedes a fence, after which a standby reads it.
func (s *Service) changeOwnLimits(
	ctx context.Context, edit func(*limits.Set) (*limits.Set, error),
) (after *limits.Set, silent []uint64, err error) {
	if after, silent, err = s.changeLimits(ctx, edit); err != nil {
		return nil, nil, err
	}
	if err := s.requireServing(ctx); err != nil {
		return nil, nil, fmt.Errorf("%w: %v", shard.ErrUndetermined, err)
	}
	return after, silent, nil
}

// changeLimits commits a change, and returns when every node enforces it or has failed to say so. silent has the latter.
func (s *Service) changeLimits(ctx context.Context, edit func(*limits.Set) (*limits.Set, error)) (after *limits.Set, silent []uint64, err error) {
	record, err := await.MetaWrite(ctx, func(done func(*catalog.LimitsRecord, error)) { s.cfg.Node.Limits().Change(edit, done) })
	if err != nil {
		return nil, nil, err
	}
	refresh := func(id shard.NodeID, address string) (any, error) { return nil, s.refreshLimits(ctx, id, address) }
	ask.Wait(s.cfg.Identity.Cluster, s.cfg.Node.Addresses(), refresh, func(id shard.NodeID, _ any, err error) {
		if err != nil {
			silent = append(silent, uint64(id))
		}
	})
	slices.Sort(silent)
	return record.Set, silent, nil
}

func (s *Service) refreshLimits(ctx context.Context, id shard.NodeID, address string) error {
	_, err := awaitFor(ctx, limitsRefreshTimeout, func(done func(struct{}, error)) {
		answer := func(err error) { done(struct{}{}, err) }
		if id == s.cfg.Identity.Node {
			s.cfg.Node.Limits().Refresh(answer)
			return
		}
		s.cfg.Peers.RefreshLimits(address, limitsRefreshTimeout, answer)
	})
	return err
}
