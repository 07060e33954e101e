package shard

import (
	"bytes"
	"cmp"

	"github.com/kiloraft/kiloraft/internal/codec"
)

// Kinds of watches. They are the exceptions to "one request, one response". Package replica/internal/feed serves them.
const (
	// KindWatch subscribes to the events of [Start, End) above Revision, within one shard. Watch selects
	// them, and Bytes is the first credit. The request gets responses until one has an error. The Value of
	// each has the next events (DecodeEvents). Its Revision is closed: all events up to it were sent.
	//
	// A watch with several subscriptions names itself in Op.Sequence. Their responses
	// say more. With Found the subscription is a member of the watch's bundle on this stream, until a response
	// without it. Count, unless it is 0, is the revision from which the shard's events are exclusive: no key
	// outside the subscription's span was written at their revisions.
	KindWatch Kind = 21
	// KindWatchControl is sent with the request ID of a subscription, and gets no response of its own. It
	// adds Bytes to the credit, and asks for a response that is closed up to Revision. Cancel ends the
	// subscription instead. With request ID 0 it asks for an empty response, as a sign of life.
	//
	// With the ID of any other request, Cancel says that its caller has given up. The node may then answer that request
	// with ErrBusy instead of executing it.
	//
	// With request ID 0 and a watch in Op.Sequence it asks that watch's bundle to close up to Revision. The
	// answer has ID 0, the watch in Count, and a Revision up to which all members are closed. Only a node that
	// has reported a member is asked.
	KindWatchControl Kind = 22
)

// WatchCreditMax bounds the credit of a subscription, in units of Event.Size. Events are sent while the credit
// is positive.
const WatchCreditMax = 2 << 20

// WatchFlags select the events of a watch, and what they contain.
type WatchFlags byte

const (
	WatchPrevious  WatchFlags = 1 << iota // events have the value that they replace
	WatchNoPuts                           // puts are left out
	WatchNoDeletes                        // deletes are left out
	// WatchBatched lets the node hold events back for some tens of milliseconds, and send those of all shards together.
	WatchBatched
	// WatchOmitValues lets the node leave out large values, because the subscriber has a replica of the shard (package
	// localvalues). A command of KindWatchControl may add it to a subscription.
	WatchOmitValues
	// WatchConfirmsStart holds the first response back until the span is closed up to the subscription's Revision, which
	// must have been allocated. It exists from cluster version 16 on.
	WatchConfirmsStart

	watchFlagsKnown = 1<<iota - 1
)

// Selects reports whether a watch with these flags gets an event.
func (f WatchFlags) Selects(e *Event) bool {
	if e.Deleted() {
		return f&WatchNoDeletes == 0
	}
	return f&WatchNoPuts == 0
}

// EventPosition is a place in the order of all events: by revision, then by key. Without a key it precedes
// all events of its revision.
type EventPosition struct {
	Revision Revision
	Key      []byte // full key
}

// Compare returns -1, 0 or 1 if p is before, equal to or after o.
func (p EventPosition) Compare(o EventPosition) int {
	if p.Revision != o.Revision {
		return cmp.Compare(p.Revision, o.Revision)
	}
	return bytes.Compare(p.Key, o.Key)
}

// Event is a change of a key: a put, or the delete of a value.
type Event struct {
	EventPosition
	KeyMeta  // zero for a delete
	Value    []byte
	Previous *Event // the put whose value is replaced; nil if there is none, or nobody has asked for it
}

// CompareEvents orders events by their positions.
func CompareEvents(a, b Event) int { return a.Compare(b.EventPosition) }

// Deleted reports whether the event is a delete.
func (e *Event) Deleted() bool { return e.Version == 0 }

// Created reports whether the event is a put of a key that had no value.
func (e *Event) Created() bool { return e.Version == 1 }

// eventOverhead is about what an event takes in memory besides its key and value.
const eventOverhead = 96

// Size returns about how many bytes of memory the event takes for a watch with the given flags.
func (e *Event) Size(f WatchFlags) int {
	n := eventOverhead + len(e.Key) + len(e.Value)
	if e.Previous != nil && f&WatchPrevious != 0 {
		n += eventOverhead + len(e.Previous.Value)
	}
	return n
}

// AppendEvent appends the encoding of e, for a watch with the given flags, to b.
func AppendEvent(b []byte, e *Event, f WatchFlags) []byte {
	b = appendEventValue(codec.AppendBytes(b, e.Key), e)
	if e.Previous == nil || f&WatchPrevious == 0 {
		return appendBool(b, false)
	}
	return appendEventValue(appendBool(b, true), e.Previous)
}

func appendEventValue(b []byte, e *Event) []byte {
	return codec.AppendBytes(codec.AppendUvarints(b, uint64(e.Revision), uint64(e.CreateRevision), e.Version, uint64(e.Lease)), e.Value)
}

// DecodeEvents decodes what calls of AppendEvent have appended, and appends it to events. The new events alias
// b. After an error, which wraps ErrMalformed, none was appended.
func DecodeEvents(events []Event, b []byte) ([]Event, error) {
	before := len(events)
	for r := newReader(b); r.Len() > 0; {
		e := r.event(r.Bytes())
		if r.bool() {
			e.Previous = new(r.event(e.Key))
		}
		if len(e.Key) == 0 {
			r.Fail("an event without a key")
		}
		if r.Err() != nil {
			return events[:before], r.Err()
		}
		events = append(events, e)
	}
	return events, nil
}

func (r *reader) event(key []byte) Event {
	return Event{EventPosition: EventPosition{r.revision(), key}, KeyMeta: r.keyMeta(), Value: r.Bytes()}
}

func (c *Command) checkWatch() error {
	switch {
	case c.Watch&^watchFlagsKnown != 0 || c.Reverse || c.KeysOnly || c.AnyReplica:
		return &InvalidError{Field: "options", Reason: "are not those of a watch"}
	case c.Revision >= MaxRevision:
		return &InvalidError{Field: "revision", Reason: "of a watch is not one that a write can have"}
	case c.System():
		return &InvalidError{Field: "range", Reason: "is outside the user keyspace, which watches are for"}
	}
	return c.checkSpan()
}
