package admin

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/kiloraft/kiloraft/api"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/shard"
)

// bordersAtOnce bounds the borders that are made kept or mergeable at the same time.
const bordersAtOnce = 128

// borderKind says whether placement may remove a border.
type borderKind int

const (
	keptBorder borderKind = iota
	mergeableBorder
)

// UnsplitShards makes borders mergeable. It checks all keys first.
func (s *Service) UnsplitShards(ctx context.Context, q *pb.UnsplitShardsRequest) (*pb.UnsplitShardsResponse, error) {
	ctx, cancel := beforeDeadline(ctx)
	defer cancel()
	if err := s.checkNoLimitAt(ctx, q.Keys...); err != nil {
		return nil, err
	}
	v, err := s.view(ctx, allShards)
	if err != nil {
		return nil, err
	}
	shards, err := v.shardsToUnsplit(q)
	if err == nil && q.All {
		shards, err = s.withoutLimitBorders(ctx, shards)
	}
	if err == nil && !q.DryRun {
		err = s.unsplitAll(ctx, shards)
		s.tellPlacement(v)
	}
	if err != nil {
		return nil, err
	}
	r := &pb.UnsplitShardsResponse{}
	for _, sh := range shards {
		r.Borders = append(r.Borders, &pb.Border{Key: sh.Descriptor_.Start[1:], Shard: sh.Descriptor_.Id, WasKept: !sh.Descriptor_.Mergeable})
	}
	return r, nil
}

// shardsToUnsplit returns the shards that start at the borders of a request, in order.
func (v *clusterView) shardsToUnsplit(q *pb.UnsplitShardsRequest) (shards []*pb.ShardInfo, err error) {
	if q.All && len(q.Keys) > 0 {
		return nil, invalidf("request", "specifies both keys and all boundaries")
	}
	if q.All {
		return slices.DeleteFunc(slices.Clone(v.shards()), func(sh *pb.ShardInfo) bool {
			return sh.Descriptor_.Mergeable || bytes.Compare(sh.Descriptor_.Start, shard.UserSpan().Start) <= 0
		}), nil
	}
	keys, err := splitKeys(q.Keys)
	if err != nil {
		return nil, err
	}
	for _, key := range keys {
		sh, err := v.shardStartingAt(key)
		if err != nil {
			return nil, err
		}
		shards = append(shards, sh)
	}
	return shards, nil
}

// shardStartingAt returns the shard to the right of the border at a full key, or an error if there is no border.
func (v *clusterView) shardStartingAt(key []byte) (*pb.ShardInfo, error) {
	sh, err := v.shardToSplit(0, key)
	if err != nil || bytes.Equal(sh.Descriptor_.Start, key) {
		return sh, err
	}
	d := sh.Descriptor_
	return nil, invalidf("key", "%s is not a shard boundary; it is inside shard %d, which covers [%s, %s); run `kiloraft shard list -o json` to see where each shard starts",
		shard.QuoteKey(key), d.Id, quoteBound(d.Start), quoteBound(d.End))
}

func quoteBound(key []byte) string {
	if len(key) <= 1 {
		return "–"
	}
	return shard.QuoteKey(key)
}

// unsplitAll makes the start keys of shards mergeable. It repeats that until ctx ends, with the descriptors of a new view.
func (s *Service) unsplitAll(ctx context.Context, shards []*pb.ShardInfo) error {
	for {
		shards = slices.DeleteFunc(slices.Clone(shards), func(sh *pb.ShardInfo) bool { return sh == nil || sh.Descriptor_.Mergeable })
		err := s.setBorders(ctx, shards, mergeableBorder)
		if err == nil {
			return nil
		}
		select {
		case <-ctx.Done():
			return &shard.NotReadyError{Reason: fmt.Sprintf("some boundaries are still kept; run the command again: %v", err)}
		case <-time.After(splitBackoff):
		}
		if v, err := s.view(ctx, allShards); err == nil {
			byID := v.shardsByID()
			for i, sh := range shards {
				shards[i] = byID[sh.Descriptor_.Id] // nil: it was merged
			}
		}
	}
}

// setBorders gives the start keys of shards a kind. It tries each once, and returns the first error.
func (s *Service) setBorders(ctx context.Context, shards []*pb.ShardInfo, kind borderKind) (failure error) {
	for some := range slices.Chunk(shards, bordersAtOnce) {
		outcomes := make(chan error, len(some))
		for _, sh := range some {
			s.setBorder(sh, kind, func(err error) { outcomes <- err })
		}
		for range some {
			select {
			case err := <-outcomes:
				failure = cmp.Or(failure, err)
			case <-ctx.Done():
				return cmp.Or(failure, ctx.Err())
			}
		}
	}
	return failure
}

func (s *Service) setBorder(sh *pb.ShardInfo, kind borderKind, done func(error)) {
	d, err := api.ToDescriptor(sh.Descriptor_)
	if err != nil {
		done(err)
		return
	}
	keep := shard.NewKeep(&d)
	keep.Mergeable = kind == mergeableBorder
	s.cfg.Router.Do(keep, splitTimeout, func(_ shard.Result, err error) { done(err) })
}
