package admin

// A prefix with a limit has kept borders at both ends, so tenants share no shard, and a flood fills only its own raft logs and
// queues. Operators cannot remove such a border. No limit depends on it, though: the limits are in the meta shard and each border is
// in its own shard, so two commands at the same moment can leave a border out. Setting the limit again brings it back.

import (
	"bytes"
	"context"
	"fmt"
	"slices"

	"github.com/kiloraft/kiloraft/access/limits"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/rpc/await"
	"github.com/kiloraft/kiloraft/shard"
)

// keepBorders makes a kept border at each of the full keys, which are in order. It returns the user keys that had none.
func (s *Service) keepBorders(ctx context.Context, keys [][]byte, dryRun bool) (added [][]byte, err error) {
	if len(keys) == 0 {
		return nil, nil
	}
	ctx, cancel := beforeDeadline(ctx)
	defer cancel()
	if err := s.checkNoMergeAt(ctx, keys); err != nil {
		return nil, err
	}
	v, err := s.view(ctx, allShards)
	if err != nil {
		return nil, err
	}
	missing := slices.DeleteFunc(slices.Clone(keys), func(key []byte) bool { return v.keptBorderAt(key) != nil })
	if len(missing) > 0 && !dryRun {
		_, err = s.splitAll(ctx, v, missing, keptBorder)
	}
	for _, key := range missing {
		added = append(added, key[1:])
	}
	return added, err
}

// checkNoMergeAt refuses borders that an operator's merge is about to remove, kept or not.
func (s *Service) checkNoMergeAt(ctx context.Context, keys [][]byte) error {
	operations, err := await.Meta(ctx, s.cfg.Catalog.ListOperations)
	if err != nil {
		return err
	}
	for _, op := range operations {
		if op.State == catalog.OperationRunning && op.Merge != nil && slices.ContainsFunc(keys, func(key []byte) bool { return bytes.Equal(key, op.Merge.Key) }) {
			return notReadyf("operation %d is removing the shard boundary at %s; wait for it to finish, or run `kiloraft ops cancel %d`", op.ID, shard.QuoteKey(op.Merge.Key), op.ID)
		}
	}
	return nil
}

// keptBorderAt returns the shard that starts with a kept border at a full key, or nil.
func (v *clusterView) keptBorderAt(key []byte) *pb.ShardInfo {
	sh, err := v.shardToSplit(0, key)
	if err != nil || sh.Descriptor_.Mergeable || !bytes.Equal(sh.Descriptor_.Start, key) {
		return nil
	}
	return sh
}

// releaseBordersOf makes the borders of a target mergeable, unless the remaining limits need them. It returns their user keys.
func (s *Service) releaseBordersOf(ctx context.Context, target limits.Target, remaining *limits.Set, dryRun bool) (released [][]byte, err error) {
	needed := remaining.Borders()
	keys := slices.DeleteFunc(target.Borders(), func(key []byte) bool { return needed[string(key)] != limits.Target{} })
	if len(keys) == 0 {
		return nil, nil
	}
	ctx, cancel := beforeDeadline(ctx)
	defer cancel()
	v, err := s.view(ctx, allShards)
	if err != nil {
		return nil, err
	}
	var shards []*pb.ShardInfo
	for _, key := range keys {
		if sh := v.keptBorderAt(key); sh != nil {
			shards, released = append(shards, sh), append(released, key[1:])
		}
	}
	if !dryRun {
		err = s.unsplitAll(ctx, shards)
		s.tellPlacement(v)
	}
	return released, err
}

// withoutLimitBorders returns those of the shards whose start key no limit needs.
func (s *Service) withoutLimitBorders(ctx context.Context, shards []*pb.ShardInfo) ([]*pb.ShardInfo, error) {
	set, err := s.readLimits(ctx)
	needed := set.Borders()
	return slices.DeleteFunc(shards, func(sh *pb.ShardInfo) bool { return needed[string(sh.Descriptor_.Start)] != limits.Target{} }), err
}

// checkNoLimitAt returns an InvalidError if a limit needs a border at one of the user keys.
func (s *Service) checkNoLimitAt(ctx context.Context, keys ...[]byte) error {
	set, err := s.readLimits(ctx)
	needed := set.Borders()
	for _, key := range keys {
		if target, found := needed[string(shard.UserKey(key))]; found {
			return invalidf("key", "%s is a boundary of %v, which needs its own shards because it has a limit; to release it, run `kiloraft limit remove %s`",
				shard.QuoteKey(shard.UserKey(key)), target, target.Argument())
		}
	}
	return err
}

func notReadyf(format string, args ...any) error {
	return &shard.NotReadyError{Reason: fmt.Sprintf(format, args...)}
}
