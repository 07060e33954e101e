package catalog

import (
	"fmt"

	"github.com/kiloraft/kiloraft/internal/codec"
	"github.com/kiloraft/kiloraft/meta/pins"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/shardevent"
)

// ShardEvents has the splits, merges and moves, from cluster version 15 on.
var ShardEvents = &EventRing[shardevent.Event]{name: "events", subject: "events of shards",
	appendEvent: shardevent.Append, decodeEvents: shardevent.Decode,
	stamp: func(e *shardevent.Event, unix uint64) { e.Unix = unix }}

// ClusterEvents has the events of nodes and pins, from cluster version 16 on. They have a ring of their own, because
// the thousands of moves that follow a node's death would replace their cause.
var ClusterEvents = &EventRing[ClusterEvent]{name: "cluster-events", subject: "events of nodes and pins",
	appendEvent: appendClusterEvent, decodeEvents: decodeClusterEvents,
	stamp: func(e *ClusterEvent, unix uint64) { e.Unix = unix }}

// StoredEvents are the events of shards that the meta shard has.
type StoredEvents = Stored[shardevent.Event]

// ListEvents lists the events of shards.
func (c *Catalog) ListEvents(done func(StoredEvents, error)) { ShardEvents.list(c, done) }

// ListClusterEvents lists the events of nodes and pins.
func (c *Catalog) ListClusterEvents(done func(Stored[ClusterEvent], error)) {
	ClusterEvents.list(c, done)
}

// ClusterEventKind says what has happened to a node or a pin. The words are stored.
type ClusterEventKind string

// The kinds of events of nodes and pins.
const (
	EventStarted  ClusterEventKind = "started"
	EventDead     ClusterEventKind = "dead"
	EventState    ClusterEventKind = "state"
	EventPinned   ClusterEventKind = "pinned"
	EventUnpinned ClusterEventKind = "unpinned"
)

// ClusterEvent is a change of a node or a pin. Nothing decides anything by it.
type ClusterEvent struct {
	Unix        uint64 // in seconds, by the clock of the node that has recorded it
	Kind        ClusterEventKind
	Node        shard.NodeID
	Incarnation uint64          // of EventStarted
	State       shard.NodeState // of EventState: the new one
	Pin         *pins.Pin       // of EventPinned and EventUnpinned; it passes Pin.Check
}

func appendClusterEvent(b []byte, e *ClusterEvent) []byte {
	var set *pins.Set
	if e.Pin != nil {
		set, _ = pins.NewSet(e.Pin) // it is valid
	}
	b = codec.AppendUvarints(codec.AppendBytes(b, e.Kind), e.Unix, uint64(e.Node), e.Incarnation)
	return codec.AppendBytes(append(b, byte(e.State)), pins.AppendSet(nil, set))
}

func decodeClusterEvents(b []byte) (events []ClusterEvent, err error) {
	r := codec.NewReader(b)
	for r.Len() > 0 && r.Err() == nil {
		e := ClusterEvent{Kind: ClusterEventKind(r.Bytes()), Unix: r.Uvarint(), Node: shard.NodeID(r.Uvarint()),
			Incarnation: r.Uvarint(), State: shard.NodeState(r.Byte())}
		ofPins := codec.NewReader(r.Bytes())
		all := pins.ReadSet(&ofPins).All()
		if r.Err() == nil && (ofPins.Done() != nil || len(all) > 1 || !e.State.Valid()) {
			r.Fail("an event has an invalid pin or state")
		}
		if len(all) > 0 {
			e.Pin = all[0]
		}
		events = append(events, e)
	}
	if err := r.Done(); err != nil {
		return nil, fmt.Errorf("the events of nodes and pins: %w", err)
	}
	return events, nil
}
