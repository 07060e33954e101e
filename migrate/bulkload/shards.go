package bulkload

import (
	"bytes"
	"context"
	"slices"
	"time"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/network/retry"
	"github.com/kiloraft/kiloraft/shard"
)

const (
	pollInterval = 100 * time.Millisecond
	// placementWait is how long a load waits for work of placement that does not advance.
	placementWait = 15 * time.Second
)

// splitKeys returns the user keys at which shards begin, in order: the source's borders, and separators before
// starts of spans. A shard ends before the span with which it would exceed shardBytes; 0: no limit. A span that has a
// border inside counts for the shards at both ends.
func splitKeys(borders [][]byte, spans []Span, shardBytes int64) [][]byte {
	unfit := func(key []byte) bool { return len(key) == 0 || len(shard.UserKey(key)) > shard.StartKeyBytesMax }
	borders = slices.DeleteFunc(slices.SortedFunc(slices.Values(borders), bytes.Compare), unfit)
	keys := slices.Clone(borders)
	var filled int64
	var lower []byte // the last start or border before the span
	for _, s := range spans {
		for ; len(borders) > 0 && bytes.Compare(borders[0], s.Start) <= 0; borders = borders[1:] {
			filled = 0
		}
		if key := separatorBefore(s, lower); shardBytes > 0 && filled > 0 && filled+s.Bytes > shardBytes && !unfit(key) {
			keys, filled = append(keys, key), 0
		}
		lower = s.Start
		for ; len(borders) > 0 && (len(s.End) == 0 || bytes.Compare(borders[0], s.End) < 0); borders = borders[1:] {
			filled, lower = 0, borders[0]
		}
		filled += s.Bytes
	}
	slices.SortFunc(keys, bytes.Compare)
	return slices.CompactFunc(keys, bytes.Equal)
}

// separatorBefore returns a short key above lower, at or before the start of a span. That start is a stored key, which
// clients must not learn from a boundary. The shard may so get some keys of the span before.
func separatorBefore(s Span, lower []byte) []byte {
	if len(lower) == 0 { // the first span has no start, so the end tells how many bytes the keys have in common
		lower = s.End
	}
	return shard.Separator(lower, s.Start)
}

// split creates the shards while they are empty.
func (l *loader) split(ctx context.Context) error {
	splitSize, err := l.writeLayoutSettings(ctx)
	if err != nil {
		return err
	}
	if err := l.awaitReplicas(ctx); err != nil {
		return err
	}
	keys := splitKeys(l.source.Borders, l.source.Spans, splitSize/2) // as a split by size leaves them
	done := 0
	for _, q := range splitRequests(keys, l.source.Borders) {
		l.options.Progress(Progress{Phase: Splitting, Done: int64(done), Total: int64(len(keys))})
		done += len(q.Keys)
		if err := l.target.Repeat(ctx, func(ctx context.Context) error { return l.splitAt(ctx, q) }); err != nil {
			return err
		}
	}
	return nil
}

// splitRequests returns the requests that split at all keys. Only the source's borders are kept. Nobody chose the other keys, so
// their shards merge when the data is gone.
func splitRequests(keys, borders [][]byte) (requests []*pb.SplitShardRequest) {
	kept := make(map[string]bool, len(borders))
	for _, key := range borders {
		kept[string(key)] = true
	}
	for _, mergeable := range []bool{false, true} {
		alike := slices.DeleteFunc(slices.Clone(keys), func(key []byte) bool { return kept[string(key)] == mergeable })
		for some := range slices.Chunk(alike, shard.SplitKeysMax) {
			requests = append(requests, &pb.SplitShardRequest{Keys: some, Mergeable: mergeable})
		}
	}
	return requests
}

// splitAt leaves out the keys of the request at which a shard begins already.
func (l *loader) splitAt(ctx context.Context, q *pb.SplitShardRequest) error {
	if err := l.dropBorders(ctx, q); err != nil || len(q.Keys) == 0 {
		return err
	}
	_, refusal := l.target.Admin.SplitShard(ctx, q)
	if shard.RefusedInput(refusal) == shard.NoInput {
		return refusal
	}
	asked := len(q.Keys)
	if err := l.dropBorders(ctx, q); err != nil {
		return err
	}
	if len(q.Keys) < asked { // somebody else has split at one of them since the listing
		return &shard.NotReadyError{Reason: refusal.Error()}
	}
	return refusal
}

// dropBorders removes the keys at which a shard begins from a request.
func (l *loader) dropBorders(ctx context.Context, q *pb.SplitShardRequest) error {
	listed, err := l.target.Cluster.ListShards(ctx, &pb.ListShardsRequest{})
	if err != nil {
		return err
	}
	starts := make(map[string]bool, len(listed.Shards))
	for _, s := range listed.Shards {
		starts[string(s.Descriptor_.GetStart())] = true
	}
	q.Keys = slices.DeleteFunc(slices.Clone(q.Keys), func(key []byte) bool { return starts[string(shard.UserKey(key))] })
	return nil
}

// awaitReplicas waits until a cluster that was founded a moment ago has its nodes, shards and replicas. Children inherit the
// replicas, and one that is added later needs a snapshot.
func (l *loader) awaitReplicas(ctx context.Context) error {
	return l.target.awaitPlacement(ctx, func() (int, error) {
		s, err := Call(ctx, l.target, l.target.Cluster.Status, &pb.StatusRequest{})
		return len(s.GetJoining()) + int(s.GetUnderReplicated()+s.GetInitialShards()), err
	})
}

// scatter spreads the shards while they are empty. Placement takes care of those that do not move now.
func (l *loader) scatter(ctx context.Context) error {
	s, err := Call(ctx, l.target, l.target.Cluster.Status, &pb.StatusRequest{})
	if err != nil || s.NodesLive <= s.GetReplicas() {
		return err
	}
	if _, err := Call(ctx, l.target, l.target.Admin.ScatterShards, &pb.ScatterShardsRequest{}); err != nil {
		return err
	}
	total := 0
	return l.target.awaitPlacement(ctx, func() (int, error) {
		listed, err := Call(ctx, l.target, l.target.Cluster.ListOperations, &pb.ListOperationsRequest{})
		running := 0
		for _, op := range listed.GetOperations() {
			if op.Kind == "scatter" && op.State == "running" {
				running++
			}
		}
		total = max(total, running)
		l.options.Progress(Progress{Phase: Scattering, Done: int64(total - running), Total: int64(total)})
		return running, err
	})
}

// awaitPlacement waits until nothing is left of some work of placement, or until that has not changed for a while. The work
// only makes the load faster.
func (t Target) awaitPlacement(ctx context.Context, left func() (int, error)) error {
	before, changed := 0, time.Now()
	for {
		n, err := left()
		if n != before {
			before, changed = n, time.Now()
		}
		if err != nil || n == 0 || time.Since(changed) > min(placementWait, t.patience()) {
			return err
		}
		if err := retry.Sleep(ctx, pollInterval); err != nil {
			return err
		}
	}
}
