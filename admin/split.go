package admin

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/kiloraft/kiloraft/api"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/rpc/await"
	"github.com/kiloraft/kiloraft/shard"
)

// splitKeysMax bounds the keys of one request.
const splitKeysMax = 1000

const (
	splitBackoff = 50 * time.Millisecond // between attempts of a split
	splitTimeout = 5 * time.Second       // of an attempt, which may create many shards
)

// SplitShard splits shards at the given keys. It checks all keys first. It may be repeated.
func (s *Service) SplitShard(ctx context.Context, q *pb.SplitShardRequest) (*pb.SplitShardResponse, error) {
	ctx, cancel := beforeDeadline(ctx)
	defer cancel()
	keys, err := splitKeys(q.Keys)
	if err != nil {
		return nil, err
	}
	kind := keptBorder
	if q.Mergeable {
		kind = mergeableBorder
	}
	v, err := s.viewOfSpan(ctx, shard.Span{Start: keys[0], End: append(bytes.Clone(keys[len(keys)-1]), 0)})
	if err != nil {
		return nil, err
	}
	splits, err := s.planSplits(ctx, v, q.Shard, keys)
	if err == nil && !q.DryRun {
		splits, err = s.splitAll(ctx, v, keys, kind)
	}
	if err != nil {
		return nil, err
	}
	return &pb.SplitShardResponse{Splits: splits}, nil
}

// splitKeys checks the keys of a request and returns them as full keys in order.
func splitKeys(users [][]byte) (keys [][]byte, err error) {
	if len(users) == 0 || len(users) > splitKeysMax {
		return nil, shard.InputSplitKeys.Invalidf("names %d keys; the limits are 1 and %d", len(users), splitKeysMax)
	}
	for _, key := range users {
		if len(key) == 0 {
			return nil, shard.InputSplitKeys.Invalidf("is empty; a key has at least 1 byte")
		}
		keys = append(keys, shard.UserKey(key))
	}
	slices.SortFunc(keys, bytes.Compare)
	for i := 1; i < len(keys); i++ {
		if bytes.Equal(keys[i-1], keys[i]) {
			return nil, shard.InputSplitKeys.Invalidf("names %s twice", shard.QuoteKey(keys[i]))
		}
	}
	return keys, nil
}

// planSplits returns the result of splits at the keys, or an error if one is not possible. id 0:
// each key splits the shard that covers it.
func (s *Service) planSplits(ctx context.Context, v *clusterView, id uint64, keys [][]byte) ([]*pb.ShardSplit, error) {
	running, err := await.Meta(ctx, s.cfg.Catalog.ListOperations)
	if err != nil {
		return nil, err
	}
	shards := make(map[shard.ID]shard.Descriptor) // as the splits planned so far leave them
	plan := make([]*pb.ShardSplit, len(keys))
	for i := len(keys) - 1; i >= 0; i-- {
		sh, err := v.shardToSplit(id, keys[i])
		if err != nil {
			return nil, err
		}
		// After an earlier run the key is no longer in the shard with the ID.
		if starting, err := v.shardStartingAt(keys[i]); err == nil {
			plan[i] = &pb.ShardSplit{Key: keys[i][1:], Child: starting.Descriptor_}
			continue
		}
		d, planned := shards[shard.ID(sh.Descriptor_.Id)]
		if !planned {
			if d, err = api.ToDescriptor(sh.Descriptor_); err != nil {
				return nil, err
			}
			if err := checkNoOperation(running, d.ID); err != nil {
				return nil, err
			}
			d.Merge = shard.Merge{} // the split waits for its end, and for that of a joint configuration
			d.Replicas = slices.DeleteFunc(d.Replicas, func(r shard.Replica) bool { return r.Role == shard.Outgoing })
			for i := range d.Replicas {
				if d.Replicas[i].Role == shard.Incoming {
					d.Replicas[i].Role = shard.Voter
				}
			}
		}
		split := shard.Split{Shard: d.ID, Epoch: d.Epoch, Key: keys[i], Child: shard.ID(1) << 62}
		parent, child, err := split.Apply(&d)
		if invalid, ok := errors.AsType[*shard.InvalidError](err); ok {
			return nil, invalidf(invalid.Field, "%s %s", shard.QuoteKey(keys[i]), invalid.Reason)
		}
		if err != nil {
			return nil, err
		}
		shards[d.ID] = parent
		child.ID = 0
		plan[i] = &pb.ShardSplit{Key: keys[i][1:], Parent: api.FromDescriptor(&parent), Child: api.FromDescriptor(&child)}
	}
	return plan, nil
}

// mustKeep reports whether a split at a key finds a border there that only has to become a kept one.
func mustKeep(sh *pb.ShardInfo, key []byte, kind borderKind) bool {
	return kind == keptBorder && sh.Descriptor_.Mergeable && bytes.Equal(sh.Descriptor_.Start, key)
}

// shardToSplit returns the shard with an ID or, for id 0, the one that covers a key.
func (v *clusterView) shardToSplit(id uint64, key []byte) (*pb.ShardInfo, error) {
	if id != 0 {
		return v.shard(id)
	}
	shards := v.shards()
	next, _ := slices.BinarySearchFunc(shards, key, func(sh *pb.ShardInfo, key []byte) int {
		if bytes.Compare(sh.Descriptor_.Start, key) <= 0 {
			return -1
		}
		return 1
	})
	// While a shard's news is on its way, spans may overlap, or leave a gap.
	for i := next - 1; i >= 0; i-- {
		if spanOf(shards[i]).Contains(key) {
			return shards[i], nil
		}
	}
	return nil, &shard.NotReadyError{Reason: fmt.Sprintf("no known shard covers %s; try again", shard.QuoteKey(key))}
}

// splitAll splits shards until one starts at each key. It repeats that until ctx ends. The first round has the caller's view,
// because a view takes a second while a node hangs. Each later one has a new view, so it notices which splits took effect.
func (s *Service) splitAll(ctx context.Context, v *clusterView, keys [][]byte, kind borderKind) ([]*pb.ShardSplit, error) {
	done := make(map[string]*pb.ShardSplit, len(keys))
	var last error
	for ; ; v = nil {
		var err error
		if v == nil {
			v, err = s.view(ctx, allShards)
		}
		if err == nil {
			err = s.splitRound(ctx, v, keys, kind, done)
		}
		if len(done) == len(keys) {
			splits := make([]*pb.ShardSplit, len(keys))
			for i, key := range keys {
				splits[i] = done[string(key)]
			}
			return splits, nil
		}
		var invalid *shard.InvalidError
		var notReady *shard.NotReadyError
		if errors.As(err, &invalid) || errors.As(err, &notReady) {
			return nil, partialSplitError(err, len(done), len(keys))
		}
		if err != nil && (ctx.Err() == nil || last == nil) {
			last = err
		}
		pause := splitBackoff
		if err == nil {
			pause = 0 // the rest did not fit into one round
		}
		select {
		case <-ctx.Done():
			return nil, partialSplitError(&shard.InternalError{Reason: fmt.Sprintf("the shards were not split in time: %v; check their state with `kiloraft shard list`", last)}, len(done), len(keys))
		case <-time.After(pause):
		}
	}
}

// splitRound asks the leader of each shard to split it at those of the keys that are not done, at most
// shard.SplitKeysMax of them, and adds to done. It returns the first error.
func (s *Service) splitRound(ctx context.Context, v *clusterView, keys [][]byte, kind borderKind, done map[string]*pb.ShardSplit) error {
	byShard := make(map[*pb.ShardInfo][][]byte)
	var order, unkept []*pb.ShardInfo
	for _, key := range keys {
		if done[string(key)] != nil {
			continue
		}
		sh, err := v.shardToSplit(0, key)
		switch {
		case err != nil:
			return fmt.Errorf("%v: %w", err, shard.ErrBusy) // a later view has the shard
		case mustKeep(sh, key, kind):
			unkept = append(unkept, sh)
			continue
		case bytes.Equal(sh.Descriptor_.Start, key): // an earlier attempt took effect, or another caller's
			done[string(key)] = &pb.ShardSplit{Key: key[1:], Child: sh.Descriptor_}
			continue
		case byShard[sh] == nil:
			order = append(order, sh)
		}
		byShard[sh] = append(byShard[sh], key)
	}
	type outcome struct {
		splits []*pb.ShardSplit
		err    error
	}
	outcomes := make(chan outcome, len(order))
	for _, sh := range order {
		of := byShard[sh]
		s.startSplit(sh, of[max(0, len(of)-shard.SplitKeysMax):], kind, func(splits []*pb.ShardSplit, err error) { outcomes <- outcome{splits, err} })
	}
	var failure error
	if err := s.setBorders(ctx, unkept, keptBorder); err != nil { // the next view shows a merge's outcome, or the kept borders
		failure = fmt.Errorf("a boundary could not be marked as kept: %v", err)
	}
	for range order {
		select {
		case o := <-outcomes:
			for _, split := range o.splits {
				done[string(shard.UserKey(split.Key))] = split
			}
			failure = cmp.Or(failure, o.err)
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return failure
}

// startSplit asks the leader of a shard to split it at keys. done is called exactly once.
func (s *Service) startSplit(sh *pb.ShardInfo, keys [][]byte, kind borderKind, done func([]*pb.ShardSplit, error)) {
	if sh.LeaderNode == 0 { // an election is under way
		done(nil, fmt.Errorf("shard %d has no leader: %w", sh.Descriptor_.Id, shard.ErrUnavailable))
		return
	}
	if sh.Descriptor_.Merge != nil {
		done(nil, fmt.Errorf("shard %d is being merged: %w", sh.Descriptor_.Id, shard.ErrBusy))
		return
	}
	d, err := api.ToDescriptor(sh.Descriptor_)
	if err != nil {
		done(nil, err)
		return
	}
	if d.IsJoint() {
		done(nil, fmt.Errorf("shard %d is changing its voters: %w", d.ID, shard.ErrBusy))
		return
	}
	s.cfg.Catalog.AllocateShards(len(keys), func(first shard.ID, err error) {
		if err != nil {
			done(nil, err)
			return
		}
		s.askSplit(shard.NodeID(sh.LeaderNode), shard.SplitRequest{Shard: d.ID, Epoch: d.Epoch, Keys: keys, Child: first, Mergeable: kind == mergeableBorder}, func(after []shard.Descriptor, err error) {
			if err != nil || len(after) != 1+len(keys) {
				done(nil, err)
				return
			}
			done(fromSplits(keys, after), nil)
		})
	})
}

// fromSplits returns each split with the parent as that split has left it. after has the descriptors of
// the parent and of the children after all of them.
func fromSplits(keys [][]byte, after []shard.Descriptor) []*pb.ShardSplit {
	splits := make([]*pb.ShardSplit, len(keys))
	for i, key := range keys {
		parent, child := after[0], &after[1+i]
		parent.Span.End, parent.Epoch = key, child.Epoch
		splits[i] = &pb.ShardSplit{Key: key[1:], Parent: api.FromDescriptor(&parent), Child: api.FromDescriptor(child)}
	}
	return splits
}

// askSplit asks the shard's leader, which is on the given node.
func (s *Service) askSplit(leader shard.NodeID, q shard.SplitRequest, done func(after []shard.Descriptor, err error)) {
	if leader == s.cfg.Identity.Node {
		s.cfg.Node.SplitShard(q, done)
		return
	}
	s.cfg.Peers.SplitShard(s.cfg.Node.Address(leader), q, splitTimeout, done)
}

// partialSplitError adds to err how many of the keys are done.
func partialSplitError(err error, done, keys int) error {
	if done == 0 {
		return err
	}
	return &shard.NotReadyError{Reason: fmt.Sprintf("split at %d of %d keys, then failed: %v", done, keys, err)}
}
