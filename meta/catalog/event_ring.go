package catalog

// Events are kept in rings of records. A counter numbers the batches, and batch n replaces record n mod eventRecords.
// So writers do not contend for a record, and nobody has to delete old ones. Backups leave the rings out.

import (
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/kiloraft/kiloraft/internal/codec"
	"github.com/kiloraft/kiloraft/shard"
)

const (
	// A ring takes at most 1 MiB. It has at least 512 events, and about 30,000 after a burst with short keys.
	eventRecords       = 512
	eventBatchBytesMax = 2 << 10

	eventsFormat = 1
)

// EventRing describes the records that have the events of one type.
type EventRing[E any] struct {
	name    string // of its counter and its records
	subject string // for messages
	// appendEvent appends at most eventBatchBytesMax bytes, and decodeEvents reads what some calls of it wrote.
	appendEvent  func([]byte, *E) []byte
	decodeEvents func([]byte) ([]E, error)
	stamp        func(e *E, unix uint64)
}

// Stamp sets the time of an event, in seconds.
func (r *EventRing[E]) Stamp(e *E, unix uint64) { r.stamp(e, unix) }

func (r *EventRing[E]) counter() string { return "id/" + r.name }

func (r *EventRing[E]) key(record uint64) []byte {
	return binary.BigEndian.AppendUint16([]byte(string(rune(shard.SystemKeyspace))+r.name+"/"), uint16(record))
}

// eventBatch is a record of a ring.
type eventBatch[E any] struct {
	number uint64
	events []E
}

func (r *EventRing[E]) encodeBatch(batch eventBatch[E]) []byte {
	b := codec.AppendUvarints([]byte{eventsFormat}, batch.number)
	for i := range batch.events {
		b = r.appendEvent(b, &batch.events[i])
	}
	return b
}

func (r *EventRing[E]) decodeBatch(value []byte) (batch eventBatch[E], err error) {
	if value == nil {
		return batch, nil
	}
	reader := codec.NewReader(value)
	reader.Format(eventsFormat)
	batch.number = reader.Uvarint()
	batch.events, err = r.decodeEvents(reader.Rest())
	return batch, cmp.Or(reader.Done(), err)
}

// FirstBatch returns as many events as one call of Store may have.
func (r *EventRing[E]) FirstBatch(events []E) []E {
	var encoded []byte
	for i := range events {
		if encoded = r.appendEvent(encoded, &events[i]); len(encoded) > eventBatchBytesMax {
			return events[:i]
		}
	}
	return events
}

// Store stores a batch of events with two writes. A caller that repeats it may store them twice.
func (r *EventRing[E]) Store(c *Catalog, events []E, done func(error)) {
	c.allocate(r.counter(), "a record for events", func(number uint64, err error) {
		if err != nil {
			done(err)
			return
		}
		changeRecord(c, "storing the "+r.subject, r.key(number%eventRecords), r.decodeBatch,
			func(old eventBatch[E]) ([]byte, error) {
				if old.number >= number {
					return nil, nil
				}
				return r.encodeBatch(eventBatch[E]{number, events}), nil
			}, func(_ eventBatch[E], err error) { done(err) })
	})
}

// Stored are the events that a ring has.
type Stored[E any] struct {
	Events    []E  // in the order in which they were stored; some may be there twice
	Truncated bool // older ones were replaced
}

func (r *EventRing[E]) list(c *Catalog, done func(Stored[E], error)) {
	span := shard.Span{Start: r.key(0), End: r.key(eventRecords)}
	decode := func(row shard.Row) (eventBatch[E], error) { return r.decodeBatch(row.Value) }
	list(c, "listing the "+r.subject, span, decode, func(batches []eventBatch[E], err error) {
		slices.SortFunc(batches, func(a, b eventBatch[E]) int { return cmp.Compare(a.number, b.number) })
		var stored Stored[E]
		for _, batch := range batches {
			stored.Events, stored.Truncated = append(stored.Events, batch.events...), batch.number > eventRecords
		}
		done(stored, err)
	})
}
