package main

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/kiloraft/kiloraft/api"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/bench"
	"github.com/kiloraft/kiloraft/shard"
)

const (
	splitEvent = "split"
	moveEvent  = "move"

	// loadTail is the time for which the load continues after the start of the last event.
	// eventTimeout bounds an event.
	loadTail     = 5 * time.Second
	eventTimeout = 30 * time.Second
	// gapTail is the time after the end of an event in which a gap still counts as caused by it.
	gapTail          = time.Second
	movePollInterval = 100 * time.Millisecond
)

// event is a split or a move. Times are in milliseconds; began_ms counts from the first event.
type event struct {
	Kind     string  `json:"kind"`
	Shard    uint64  `json:"shard"`
	Began    float64 `json:"began_ms"`
	Took     float64 `json:"took_ms"`
	GapAll   float64 `json:"gap_all_keys_ms"`
	GapShard float64 `json:"gap_one_shard_ms"`
	Error    string  `json:"error,omitempty"`
}

// eventRunner runs events, several at a time if they take long.
type eventRunner struct {
	*testCluster
	began time.Time
	rand  *rand.Rand

	mu     sync.Mutex
	busy   map[uint64]bool // shards with an event in progress
	events []event
}

// runEvents runs all splits and moves, at even intervals. It returns when the busy time is over and
// the last event has ended.
func (cluster *testCluster) runEvents(ctx context.Context) []event {
	runner := &eventRunner{testCluster: cluster, began: time.Now(), rand: rand.New(rand.NewPCG(1, 1)), busy: map[uint64]bool{}}
	kinds := interleave(cluster.Scale.Splits, cluster.Scale.Moves)
	var running sync.WaitGroup
	moves := 0
	for i, kind := range kinds {
		due := (cluster.Scale.Busy - loadTail) * time.Duration(i) / time.Duration(len(kinds))
		if !bench.Sleep(ctx, due-time.Since(runner.began)) {
			break
		}
		leader := moves%2 == 0 // every second move is of a leader
		if kind == moveEvent {
			moves++
		}
		running.Go(func() { runner.run(ctx, kind, leader) })
	}
	bench.Sleep(ctx, cluster.Scale.Busy-time.Since(runner.began))
	cluster.gapClient.endAll()
	running.Wait()
	return runner.events
}

// interleave returns the kinds of all events, with the moves at even distances.
func interleave(splits, moves int) (kinds []string) {
	for i, made := 0, 0; i < splits+moves; i++ {
		if (i+1)*moves/(splits+moves) > made {
			made++
			kinds = append(kinds, moveEvent)
		} else {
			kinds = append(kinds, splitEvent)
		}
	}
	return kinds
}

// run runs one event and records its result.
func (runner *eventRunner) run(ctx context.Context, kind string, leader bool) {
	e := event{Kind: kind, Began: toMillis(time.Since(runner.began))}
	if err := runner.execute(ctx, &e, leader); err != nil {
		e.Error = err.Error()
	}
	runner.mu.Lock()
	defer runner.mu.Unlock()
	delete(runner.busy, e.Shard)
	runner.events = append(runner.events, e)
}

func (runner *eventRunner) execute(ctx context.Context, e *event, leader bool) error {
	ctx, cancel := context.WithTimeout(ctx, eventTimeout)
	defer cancel()
	shards, err := runner.shards(ctx)
	if err != nil {
		return err
	}
	nodes, err := runner.nodes(ctx)
	if err != nil {
		return err
	}
	target, err := runner.pickShard(e.Kind, shards)
	if err != nil {
		return err
	}
	e.Shard = target.GetDescriptor_().GetId()
	all, one := runner.gapClient.watch(span{}), runner.gapClient.watch(spanOf(target))
	began := time.Now()
	if e.Kind == splitEvent {
		err = runner.split(ctx, target)
	} else {
		err = runner.move(ctx, target, nodes, leader)
	}
	e.Took = toMillis(time.Since(began))
	bench.Sleep(ctx, gapTail)
	e.GapAll, e.GapShard = toMillis(runner.gapClient.end(all)), toMillis(runner.gapClient.end(one))
	return err
}

// pickShard returns a shard without an event in progress: to split, the widest; to move, any.
func (runner *eventRunner) pickShard(kind string, shards []*pb.ShardInfo) (*pb.ShardInfo, error) {
	runner.mu.Lock()
	defer runner.mu.Unlock()
	var best *pb.ShardInfo
	for _, i := range runner.rand.Perm(len(shards)) {
		one := shards[i]
		switch {
		case runner.busy[one.GetDescriptor_().GetId()] || one.GetLeaderNode() == 0:
		case best == nil, kind == splitEvent && spanWidth(spanOf(one)) > spanWidth(spanOf(best)):
			best = one
		}
	}
	if best == nil {
		return nil, errors.New("every shard has an event in progress")
	}
	runner.busy[best.GetDescriptor_().GetId()] = true
	return best, nil
}

// split splits a shard in the middle of its span. Keys begin with an 8-byte hash, so that halves
// the shard's data.
func (runner *eventRunner) split(ctx context.Context, s *pb.ShardInfo) error {
	keys := spanOf(s)
	middle := binary.BigEndian.AppendUint64(nil, keyPosition(keys.start)+spanWidth(keys)/2)
	_, err := pb.NewAdminClient(runner.conn).SplitShard(ctx, &pb.SplitShardRequest{Keys: [][]byte{middle}})
	return api.Error(err)
}

// move moves a replica of a shard, either the leader or a follower, to a node that has none.
func (runner *eventRunner) move(ctx context.Context, s *pb.ShardInfo, nodes []*pb.NodeInfo, leader bool) error {
	var from, to uint64
	for _, n := range nodes {
		has := slices.ContainsFunc(s.GetDescriptor_().GetReplicas(), func(r *pb.Replica) bool { return r.GetNode() == n.GetId() })
		switch {
		case !has:
			to = n.GetId()
		case leader == (n.GetId() == s.GetLeaderNode()):
			from = n.GetId()
		}
	}
	if from == 0 || to == 0 {
		return fmt.Errorf("no node to move a replica from, or to: it has %v", s.GetDescriptor_().GetReplicas())
	}
	answer, err := pb.NewAdminClient(runner.conn).ChangeReplicas(ctx, &pb.ChangeReplicasRequest{Shard: s.GetDescriptor_().GetId(), SourceNode: from, TargetNode: to})
	if err != nil {
		return api.Error(err)
	}
	return runner.awaitOperation(ctx, answer.GetOperation())
}

// awaitOperation waits until an operation is done. It fails if the operation does.
func (runner *eventRunner) awaitOperation(ctx context.Context, op *pb.Operation) error {
	for op.GetState() == "running" {
		if !bench.Sleep(ctx, movePollInterval) {
			return fmt.Errorf("%w: %s", ctx.Err(), op.GetProgress())
		}
		answer, err := pb.NewClusterClient(runner.conn).ListOperations(ctx, &pb.ListOperationsRequest{Id: op.GetId()})
		switch {
		case err != nil:
			return api.Error(err)
		case len(answer.GetOperations()) == 0:
			return fmt.Errorf("operation %d is not known any more", op.GetId())
		}
		op = answer.GetOperations()[0]
	}
	if op.GetState() != "done" {
		return fmt.Errorf("operation %d %s: %s", op.GetId(), op.GetState(), op.GetReason())
	}
	return nil
}

// spanOf returns the span of a shard in user keys.
func spanOf(s *pb.ShardInfo) span {
	d := s.GetDescriptor_()
	keys := span{start: d.GetStart()[1:]}
	if end := d.GetEnd(); end[0] == shard.UserKeyspace {
		keys.end = end[1:]
	}
	return keys
}

// keyPosition returns the first 8 bytes of a key as a number.
func keyPosition(key []byte) uint64 {
	var first [8]byte
	copy(first[:], key)
	return binary.BigEndian.Uint64(first[:])
}

// spanWidth returns the distance between the positions of the start and the end of a span.
func spanWidth(s span) uint64 {
	end := uint64(math.MaxUint64)
	if len(s.end) > 0 {
		end = keyPosition(s.end)
	}
	return end - keyPosition(s.start)
}
