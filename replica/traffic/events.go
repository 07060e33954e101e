package traffic

import (
	"bytes"
	"slices"
	"sync"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

// EventKind says how a shard has changed. The words are those of operations.
type EventKind string

// The kinds of events.
const (
	Split         EventKind = "split"
	Merge         EventKind = "merge"
	Move          EventKind = "move"
	AddReplica    EventKind = "add-replica"
	RemoveReplica EventKind = "remove-replica"
)

// EventsMax bounds the events that a node keeps.
const EventsMax = 4096

// Event is a change of a shard's span or voters. Every replica that applies it records it, so it outlives the leader's process.
type Event struct {
	At             time.Duration // by the node's clock
	Kind           EventKind
	Shard          shard.ID // of a split or a merge the left one
	Right          shard.ID // that a split has created, or a merge has absorbed
	ConfVersion    uint64   // after a change of voters
	Start, End     []byte   // the shard's span; or a border, and nil. See CutKey.
	Source, Target shard.NodeID
}

// Events has the last EventsMax events of a node.
type Events struct {
	mu    sync.Mutex
	ring  []Event
	added int // since the start
}

// BorderChanged records the split that has created right, or the merge that has absorbed it.
func (e *Events) BorderChanged(now time.Duration, kind EventKind, left shard.ID, right *shard.Descriptor) {
	e.add(Event{At: now, Kind: kind, Shard: left, Right: right.ID, Start: right.Span.Start})
}

// MembershipChanged records the voters that a shard has gained and lost. A gain and a loss are one move.
func (e *Events) MembershipChanged(now time.Duration, before, after *shard.Descriptor) {
	lost, gained := votersOnlyIn(before, after), votersOnlyIn(after, before)
	for i := range max(len(lost), len(gained)) {
		event := Event{At: now, Shard: after.ID, ConfVersion: after.Epoch.ConfVersion, Start: after.Span.Start, End: after.Span.End}
		switch {
		case i >= len(lost):
			event.Kind, event.Target = AddReplica, gained[i]
		case i >= len(gained):
			event.Kind, event.Source = RemoveReplica, lost[i]
		default:
			event.Kind, event.Source, event.Target = Move, lost[i], gained[i]
		}
		e.add(event)
	}
}

// votersOnlyIn returns the nodes that vote in d and not in other. Of a joint configuration the incoming half counts.
func votersOnlyIn(d, other *shard.Descriptor) (nodes []shard.NodeID) {
	votes := func(r shard.Replica) bool { return r.Role == shard.Voter || r.Role == shard.Incoming }
	for _, r := range d.Replicas {
		if there, _ := other.ReplicaOn(r.Node); votes(r) && !votes(there) {
			nodes = append(nodes, r.Node)
		}
	}
	return nodes
}

func (e *Events) add(event Event) {
	event.Start, event.End = bytes.Clone(CutKey(event.Start)), bytes.Clone(CutKey(event.End))
	e.mu.Lock()
	defer e.mu.Unlock()
	if len(e.ring) < EventsMax {
		e.ring = append(e.ring, event)
	} else {
		e.ring[e.added%EventsMax] = event
	}
	e.added++
}

// All returns the events, the oldest first, and whether older ones were dropped. Their keys are shared: do not modify them.
func (e *Events) All() (events []Event, dropped bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	oldest := e.added % EventsMax
	return slices.Concat(e.ring[oldest:], e.ring[:oldest]), e.added > EventsMax
}
