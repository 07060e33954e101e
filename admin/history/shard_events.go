package history

// The splits, merges and moves are stored in the meta shard. Each node adds those that it has yet to store, which are
// all of its own while the cluster is not finalized.

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/shardevent"
)

const (
	// unstoredEventsMax bounds the events of shards in the answer of a node.
	unstoredEventsMax = 4096
	// A burst of up to listedSinglyMax events of one kind is listed event by event. A larger one is one event.
	listedSinglyMax = 20
)

// The values of HistoryResponse.events_warning.
const (
	warningNotFinalized = "until you run `kiloraft upgrade finalize`, a split, merge or move is forgotten when the " +
		"node that made it restarts, and pins, drains and dead nodes are not recorded"
	warningOnlyShards = "until you run `kiloraft upgrade finalize`, pins, drains and dead nodes are not recorded"
	warningUnread     = "splits, merges, moves, pins, drains and dead nodes are missing, because the meta shard is " +
		"unavailable"
)

// ShardEvents is where a node finds the events of shards.
type ShardEvents struct {
	// Stored reads those of the meta shard, or fails in time.
	Stored func(context.Context) (catalog.StoredEvents, error)
	// Unstored returns those that this node has yet to store, the oldest first.
	Unstored func() []shardevent.Event
	// AreStored reports whether the cluster's version stores any.
	AreStored func() bool
}

// unstoredEvents returns this node's part of the events in a span.
func (s *Service) unstoredEvents(span shard.Span) (events []*pb.ShardEvent, omitted bool) {
	all, now := s.cfg.ShardEvents.Unstored(), time.Duration(s.cfg.WallClock().UnixNano())
	for _, e := range all[max(len(all)-unstoredEventsMax, 0):] {
		if touches(span, e.Start, e.End) {
			described := describeEvent(&e)
			described.AgeSeconds = (now - wallTime(e.Unix)).Seconds()
			events = append(events, described)
		}
	}
	return events, len(all) > unstoredEventsMax
}

// wallTime returns the middle of an event's second.
func wallTime(unix uint64) time.Duration { return time.Duration(unix)*time.Second + time.Second/2 }

func describeEvent(e *shardevent.Event) *pb.ShardEvent {
	return &pb.ShardEvent{Kind: string(e.Kind), Shard: uint64(e.Shard), RightShard: uint64(e.Right),
		ConfVersion: e.ConfVersion, Start: e.Start, End: e.End,
		SourceNode: uint64(e.Source), TargetNode: uint64(e.Target)}
}

// timedEvent is an event with its time by this node's clock.
type timedEvent struct {
	*pb.ShardEvent
	at time.Duration
}

// shardEvents are the events that a survey has found.
type shardEvents struct {
	distinct []timedEvent // the oldest first
	unread   bool         // the meta shard has not answered
	omitted  bool         // some of the survey's steps may lack events
}

// storedEvents waits for the events of the meta shard.
type storedEvents func() (catalog.StoredEvents, error)

// readStoredEvents begins to read them, so that the survey can ask the nodes meanwhile.
func (v *survey) readStoredEvents(ctx context.Context) storedEvents {
	read := sync.OnceValues(func() (catalog.StoredEvents, error) {
		if !v.ShardEvents.AreStored() {
			return catalog.StoredEvents{}, nil
		}
		return v.ShardEvents.Stored(ctx)
	})
	go read()
	return read
}

// timeOf returns the time of a stored event by this node's clock.
func (v *survey) timeOf(unix uint64) time.Duration { return v.began - (v.wall - wallTime(unix)) }

// reachOf returns how far back a map has to go for the stored events of the last hour. They outlast the nodes' figures.
func (v *survey) reachOf(read storedEvents) (reach time.Duration) {
	stored, _ := read() // findShardEvents reports the error
	for i := range stored.Events {
		if age := v.began - v.timeOf(stored.Events[i].Unix); age < kept {
			reach = max(reach, age+2*stepOf(age))
		}
	}
	return reach
}

// findShardEvents returns the stored events in a span, and those of the last answers.
func (v *survey) findShardEvents(read storedEvents, span shard.Span) shardEvents {
	stored, err := read()
	replaced := stored.Truncated && len(stored.Events) > 0 && v.timeOf(stored.Events[0].Unix) > v.grid.start
	found := shardEvents{unread: err != nil, omitted: err != nil || replaced}
	var all []timedEvent
	for _, e := range stored.Events {
		if touches(span, e.Start, e.End) {
			all = append(all, timedEvent{describeEvent(&e), v.timeOf(e.Unix)})
		}
	}
	for _, n := range v.nodes {
		found.omitted = found.omitted || n.answer.GetEventsOmitted()
		for _, e := range n.answer.GetEvents() {
			all = append(all, timedEvent{e, n.askedAt - seconds(e.AgeSeconds)})
		}
	}
	found.distinct = distinctEvents(all)
	for _, e := range found.distinct {
		e.AgeSeconds = (v.began - e.at).Seconds()
	}
	return found
}

// distinctEvents returns each event once, with its earliest time, the oldest first.
func distinctEvents(all []timedEvent) []timedEvent {
	type identity struct {
		kind                                      string
		shard, right, confVersion, source, target uint64
	}
	slices.SortStableFunc(all, func(a, b timedEvent) int { return cmp.Compare(a.at, b.at) })
	seen := make(map[identity]bool, len(all))
	return slices.DeleteFunc(all, func(e timedEvent) bool {
		id := identity{e.Kind, e.Shard, e.RightShard, e.ConfVersion, e.SourceNode, e.TargetNode}
		repeats := seen[id]
		seen[id] = true
		return repeats
	})
}

// listShardEvents returns events as those of the cluster. A large burst of one kind, between the same nodes, is one.
func (v *survey) listShardEvents(events []timedEvent) (listed []*pb.ClusterEvent) {
	type way struct {
		kind           string
		source, target uint64
	}
	type burst struct {
		first *timedEvent
		group *pb.ClusterEvent
	}
	last, bursts := map[way]burst{}, make([]burst, len(events))
	for i := range events {
		e := &events[i]
		w := way{e.Kind, e.SourceNode, e.TargetNode}
		b, known := last[w]
		if known && e.at < b.first.at+togetherSeconds*time.Second {
			addShard(b.group, cmp.Or(e.RightShard, e.Shard))
		} else {
			b = burst{e, v.clusterEventOf(e)}
		}
		last[w], bursts[i] = b, b
	}
	for i, b := range bursts {
		switch {
		case b.group.Count <= listedSinglyMax:
			listed = append(listed, v.clusterEventOf(&events[i]))
		case b.first == &events[i]:
			listed = append(listed, b.group)
		}
	}
	return listed
}

func (v *survey) clusterEventOf(e *timedEvent) *pb.ClusterEvent {
	return &pb.ClusterEvent{Kind: e.Kind, Unix: v.unix(e.at), Node: e.TargetNode, SourceNode: e.SourceNode,
		Shards: []uint64{cmp.Or(e.RightShard, e.Shard)}, Count: 1, ShardEvent: e.ShardEvent}
}
