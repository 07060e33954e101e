package history

import (
	"cmp"
	"context"
	"slices"

	"google.golang.org/protobuf/proto"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/shard"
)

const (
	// clusterEventsMax bounds the listed events of leaders, those of shards, and the others. Each have their own bound,
	// because one cause can have thousands of effects.
	clusterEventsMax = 200
	shardsNamedMax   = 5
	// Events that begin within togetherSeconds may have one cause.
	togetherSeconds = 10
)

// allKeys has the keys of all shards, also those of the meta shard.
var allKeys = shard.Span{Start: shard.SystemSpan().Start, End: shard.UserSpan().End}

// clusterEvents merges the journals of all nodes and the stored events. It returns the newest, the oldest first.
func (v *survey) clusterEvents(ctx context.Context) (events []*pb.ClusterEvent, warning string) {
	stored, storedOthers := v.readStoredEvents(ctx), v.readClusterEvents(ctx)
	v.ask(ctx, &pb.NodeHistoryRequest{ClusterEvents: true})
	ofShards := v.findShardEvents(stored, allKeys)
	ofNodesAndPins, err := storedOthers()
	var leaders, others []*pb.ClusterEvent
	for _, e := range v.withJournals(ofNodesAndPins) {
		if e.Kind == eventLeaders {
			leaders = append(leaders, e)
		} else {
			others = append(others, e)
		}
	}
	for _, class := range [...][]*pb.ClusterEvent{others, v.listShardEvents(ofShards.distinct), leaders} {
		events = append(events, class[max(len(class)-clusterEventsMax, 0):]...)
	}
	slices.SortStableFunc(events, compareTimes)
	switch {
	case ofShards.unread || err != nil:
		warning = warningUnread
	case !v.ShardEvents.AreStored():
		warning = warningNotFinalized
	case !v.ClusterEvents.AreStored():
		warning = warningOnlyShards
	}
	return events, warning
}

func compareTimes(a, b *pb.ClusterEvent) int { return cmp.Compare(a.Unix, b.Unix) }

// withJournals merges some events with the journals of the last answers.
func (v *survey) withJournals(all []*pb.ClusterEvent) []*pb.ClusterEvent {
	for _, n := range v.nodes {
		for _, e := range n.answer.GetClusterEvents() {
			e.Unix, e.AgeSeconds, e.Observers = v.unix(n.askedAt-seconds(e.AgeSeconds)), 0, []uint64{uint64(n.id)}
			all = append(all, e)
		}
	}
	slices.SortStableFunc(all, compareTimes)
	return groupLeaders(withoutRepeats(all))
}

// subject is what an event is about.
type subject struct {
	aspect string
	id     uint64 // of a shard or a node
	name   string
}

// subjectOf also reports whether the same can happen twice in a row. A node's contact differs from observer to
// observer, and a node may die again after it has returned.
func subjectOf(e *pb.ClusterEvent) (s subject, recurs bool) {
	if len(e.Shards) > 0 {
		return subject{aspect: eventLeaders, id: e.Shards[0]}, false
	}
	switch e.Kind {
	case eventSetting:
		return subject{aspect: e.Kind, name: e.Name}, false
	case eventJoined, eventRestarted, eventRemoved: // each is its own subject, so clocks that differ do not double it
		return subject{e.Kind, e.Node, e.Value}, false
	case eventSilent, eventHeard:
		return subject{aspect: "contact", id: e.Node}, true
	}
	return subject{"record", e.Node, string(e.GetPin().GetPrefix())}, true
}

// withoutRepeats drops each event that says of its subject what the one before did. Another node has seen the same,
// perhaps much later, or it was stored twice.
func withoutRepeats(events []*pb.ClusterEvent) (distinct []*pb.ClusterEvent) {
	last := map[subject]*pb.ClusterEvent{}
	for _, e := range events {
		s, recurs := subjectOf(e)
		before := last[s]
		repeats := before != nil && before.Kind == e.Kind && before.Node == e.Node && before.Value == e.Value &&
			proto.Equal(before.Pin, e.Pin)
		if repeats && (!recurs || e.Unix < before.Unix+togetherSeconds) {
			before.Observers = slices.Compact(slices.Sorted(slices.Values(append(before.Observers, e.Observers...))))
			continue
		}
		last[s], distinct = e, append(distinct, e)
	}
	return distinct
}

// groupLeaders makes one event of the leaders that have gone the same way together. The meta shard's stays apart.
func groupLeaders(events []*pb.ClusterEvent) (grouped []*pb.ClusterEvent) {
	last := map[[2]uint64]*pb.ClusterEvent{}
	for _, e := range events {
		if len(e.Shards) > 0 && e.Shards[0] != uint64(shard.MetaID) {
			way := [2]uint64{e.SourceNode, e.Node}
			if group := last[way]; group != nil && e.Unix < group.Unix+togetherSeconds {
				addShard(group, e.Shards[0])
				continue
			}
			last[way] = e
		}
		grouped = append(grouped, e)
	}
	return grouped
}

// addShard counts another shard in an event, and names it if it is among the first.
func addShard(group *pb.ClusterEvent, id uint64) {
	group.Count++
	group.Shards = append(group.Shards, id)[:min(group.Count, shardsNamedMax)]
}
