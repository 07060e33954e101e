package shardevent

import (
	"bytes"
	"fmt"

	"github.com/kiloraft/kiloraft/internal/codec"
	"github.com/kiloraft/kiloraft/shard"
)

// Kind says how a shard has changed. The words are those of operations, and are stored.
type Kind string

// The kinds of events.
const (
	Split         Kind = "split"
	Merge         Kind = "merge"
	Move          Kind = "move"
	AddReplica    Kind = "add-replica"
	RemoveReplica Kind = "remove-replica"
)

// KeyBytesMax is how much of a full key an event has.
const KeyBytesMax = 128

// Event is a change of a shard's span or voters. Its keys are never modified.
type Event struct {
	Unix           uint64 // in seconds, by the clock of the shard's leader
	Kind           Kind
	Shard          shard.ID // of a split or a merge the left one
	Right          shard.ID // that a split has created, or a merge has absorbed
	ConfVersion    uint64   // after a change of voters
	Start, End     []byte   // the shard's span; or a boundary, and nil
	Source, Target shard.NodeID
}

// OfBoundary returns the split that has created right, or the merge that has absorbed it, without a time.
func OfBoundary(kind Kind, left shard.ID, right *shard.Descriptor) Event {
	return Event{Kind: kind, Shard: left, Right: right.ID, Start: cut(right.Span.Start)}
}

// OfVoters returns the voters that a shard has gained and lost, without a time. A gain and a loss are one move.
func OfVoters(before, after *shard.Descriptor) (events []Event) {
	lost, gained := votersOnlyIn(before, after), votersOnlyIn(after, before)
	for i := range max(len(lost), len(gained)) {
		e := Event{Shard: after.ID, ConfVersion: after.Epoch.ConfVersion}
		e.Start, e.End = cut(after.Span.Start), cut(after.Span.End)
		switch {
		case i >= len(lost):
			e.Kind, e.Target = AddReplica, gained[i]
		case i >= len(gained):
			e.Kind, e.Source = RemoveReplica, lost[i]
		default:
			e.Kind, e.Source, e.Target = Move, lost[i], gained[i]
		}
		events = append(events, e)
	}
	return events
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

func cut(key []byte) []byte { return bytes.Clone(key[:min(len(key), KeyBytesMax)]) }

// Append appends the encoding of e to b.
func Append(b []byte, e *Event) []byte {
	b = codec.AppendBytes(codec.AppendBytes(codec.AppendBytes(b, e.Kind), e.Start), e.End)
	return codec.AppendUvarints(b, e.Unix, uint64(e.Shard), uint64(e.Right), e.ConfVersion,
		uint64(e.Source), uint64(e.Target))
}

// Decode reads what some calls of Append wrote. The keys share memory with b.
func Decode(b []byte) (events []Event, err error) {
	r := codec.NewReader(b)
	for r.Len() > 0 && r.Err() == nil {
		events = append(events, Event{Kind: Kind(r.Bytes()), Start: r.Bytes(), End: r.Bytes(),
			Unix: r.Uvarint(), Shard: shard.ID(r.Uvarint()), Right: shard.ID(r.Uvarint()), ConfVersion: r.Uvarint(),
			Source: shard.NodeID(r.Uvarint()), Target: shard.NodeID(r.Uvarint())})
	}
	if err := r.Done(); err != nil {
		return nil, fmt.Errorf("the events of shards: %w", err)
	}
	return events, nil
}
