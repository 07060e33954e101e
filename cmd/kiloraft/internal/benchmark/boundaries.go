package benchmark

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/bench"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/connection"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/shard"
)

const (
	maxBenchShards = 100_000
	// splitRequestKeysMax is the server's bound on the keys of a request to split.
	splitRequestKeysMax = 1000
)

// splitRequests divides ascending keys into requests. The first is an even sample of all keys. Each later one then
// splits several shards at once, instead of one shard many times in a row.
func splitRequests(keys [][]byte) [][][]byte {
	if len(keys) == 0 {
		return nil
	}
	stride := (len(keys) + splitRequestKeysMax - 1) / splitRequestKeysMax
	var sample, rest [][]byte
	for i, key := range keys {
		if i%stride == 0 {
			sample = append(sample, key)
		} else {
			rest = append(rest, key)
		}
	}
	return slices.AppendSeq([][][]byte{sample}, slices.Chunk(rest, splitRequestKeysMax))
}

// boundaries are the shard boundaries that a run has made.
type boundaries struct {
	cc      *cli.Context
	cluster *connection.Conn
	prefix  []byte
	keys    map[string]bool // full keys; a split that has failed may or may not have made them
}

// listShards returns the shards that may have keys of the run, in order.
func (b *boundaries) listShards(ctx context.Context) ([]*kiloraftpb.ShardInfo, error) {
	ctx, cancel := b.cc.WithTimeout(ctx)
	defer cancel()
	list, err := b.cluster.ListShards(ctx, &kiloraftpb.ListShardsRequest{Prefix: b.prefix})
	return list.GetShards(), err
}

func (b *boundaries) startsAtOne(s *kiloraftpb.ShardInfo) bool {
	return b.keys[string(s.GetDescriptor_().GetStart())]
}

// split makes a boundary at each key that is none yet, and gives the replicas and leaders time to spread over the
// nodes: a benchmark would measure few nodes otherwise.
func (b *boundaries) split(ctx context.Context, keys [][]byte) error {
	if len(keys) == 0 {
		return nil
	}
	existing, err := b.listShards(ctx)
	if err != nil {
		return err
	}
	starts := make(map[string]bool)
	for _, s := range existing {
		starts[string(s.GetDescriptor_().GetStart())] = true
	}
	keys = slices.DeleteFunc(keys, func(key []byte) bool { return starts[string(shard.UserKey(key))] })
	b.keys = make(map[string]bool)
	for _, some := range splitRequests(keys) {
		for _, key := range some {
			b.keys[string(shard.UserKey(key))] = true
		}
		// A split that was cancelled could take effect after the boundaries are removed.
		request := &kiloraftpb.SplitShardRequest{Keys: some}
		_, err := connection.CallAdmin(context.WithoutCancel(ctx), b.cluster, kiloraftpb.AdminClient.SplitShard,
			request)
		if err = cmp.Or(err, ctx.Err()); err != nil {
			return fmt.Errorf("--shards: %w", err)
		}
	}
	balanceCtx, stop := context.WithTimeout(ctx, connection.BalanceTimeout)
	defer stop()
	ready := func(s *kiloraftpb.StatusResponse) bool {
		return connection.ShardsReplicated(s) && connection.LeadersBalanced(s) && b.cover(balanceCtx, s.GetNodesLive())
	}
	_, _ = b.cluster.WaitForStatus(balanceCtx, ready, nil) // the report says how far they have spread
	return ctx.Err()
}

// cover reports whether the shards of the run have replicas on a number of nodes, or on one for each shard.
func (b *boundaries) cover(ctx context.Context, nodes uint64) bool {
	shards, err := b.listShards(ctx)
	covered := map[uint64]bool{}
	for _, s := range shards {
		for _, replica := range s.GetDescriptor_().GetReplicas() {
			covered[replica.GetNode()] = true
		}
	}
	return err == nil && len(covered) >= min(int(nodes), len(shards))
}

// release lets placement merge the shards across the boundaries.
func (b *boundaries) release(ctx context.Context) error {
	if len(b.keys) == 0 {
		return nil
	}
	shards, err := b.listShards(ctx)
	var kept [][]byte
	for _, s := range shards {
		if d := s.GetDescriptor_(); b.startsAtOne(s) && !d.GetMergeable() {
			kept = append(kept, d.GetStart()[1:])
		}
	}
	for some := range slices.Chunk(kept, splitRequestKeysMax) {
		request := &kiloraftpb.UnsplitShardsRequest{Keys: some}
		if _, err = connection.CallAdmin(ctx, b.cluster, kiloraftpb.AdminClient.UnsplitShards, request); err != nil {
			break
		}
	}
	if err != nil {
		return fmt.Errorf("failed to remove the boundaries of --shards: %w; run `kiloraft shard merge --prefix %s`",
			err, words.ShellQuote(shard.FormatUserKey(b.prefix)))
	}
	return nil
}

const (
	// mergesAtOnce bounds the requests at a time, each of which asks all nodes about all shards.
	mergesAtOnce = 16
	// maxRefusals of one merge count as final. One alone may be about a replica that is moving.
	maxRefusals = 10
	// mergeTime bounds the wait for the merges.
	mergeTime = time.Minute
)

// merge removes the released boundaries now, which placement would do only after merge.after. So nothing here is an
// error: it leaves to placement what is refused, what takes mergeTime, and what stands still for --timeout.
func (b *boundaries) merge(ctx context.Context) {
	if len(b.keys) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, mergeTime)
	defer cancel()
	progress := b.cc.NewProgress()
	progress.Delay()
	left, advanced, refusals := len(b.keys), time.Now(), map[string]int{}
	for pause := time.Duration(0); bench.Sleep(ctx, pause) && time.Since(advanced) < b.cc.Global.Timeout; {
		asked := time.Now()
		remaining, more, err := b.beginMerges(ctx, refusals)
		if err == nil && remaining < left {
			left, advanced = remaining, time.Now()
		}
		if err == nil && !more {
			break
		}
		progress.ShowRemaining("merging the shards of the benchmark", uint64(left), "shards")
		pause = min(b.cluster.PollPause(time.Since(asked)), time.Second)
	}
	progress.Clear()
	text := "shard boundaries removed: " + words.Count(len(b.keys)-left)
	if left > 0 {
		text += fmt.Sprintf("; placement removes the other %s once their shards are small and idle for merge.after",
			words.Count(left))
	}
	fmt.Fprintln(b.cc.Stderr, text)
}

// beginMerges asks for merges of pairs of shards that no operation is about. It returns the number of boundaries that
// remain, and whether to call it again. refusals counts by boundary.
func (b *boundaries) beginMerges(ctx context.Context, refusals map[string]int) (remaining int, more bool, err error) {
	operations, err := b.cluster.ListOperations(ctx)
	if err != nil {
		return 0, false, err
	}
	busy := map[uint64]bool{}
	for _, op := range operations.GetOperations() {
		if op.GetState() == "running" {
			busy[op.GetShard()], busy[op.GetLeftShard()] = true, true
		}
	}
	shards, err := b.listShards(ctx)
	if err != nil {
		return 0, false, err
	}
	var asked []string
	for i := 1; i < len(shards); i++ {
		if !b.startsAtOne(shards[i]) {
			continue
		}
		remaining++
		left, right := shards[i-1].GetDescriptor_(), shards[i].GetDescriptor_()
		if refusals[string(right.GetStart())] == maxRefusals {
			continue
		}
		if more = true; !busy[left.GetId()] && !busy[right.GetId()] && len(asked) < mergesAtOnce {
			asked, busy[right.GetId()] = append(asked, string(right.GetStart())), true
		}
	}
	errs := make([]error, len(asked))
	var asking sync.WaitGroup
	for i, key := range asked {
		asking.Go(func() {
			request := &kiloraftpb.MergeShardsRequest{Key: []byte(key[1:])}
			_, errs[i] = connection.CallAdmin(ctx, b.cluster, kiloraftpb.AdminClient.MergeShards, request)
		})
	}
	asking.Wait()
	for i, key := range asked {
		if _, invalid := errors.AsType[*shard.InvalidError](errs[i]); invalid {
			refusals[key]++
		}
	}
	return remaining, more, nil
}
