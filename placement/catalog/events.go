package catalog

// The events of shards are a ring of records, of cluster version 15. A counter numbers the batches, and batch n
// replaces record n mod eventRecords. So writers do not contend for a record, and nobody has to delete old ones.
// Backups leave the ring out.

import (
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/kiloraft/kiloraft/internal/codec"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/shardevent"
)

const (
	// The ring takes at most 1 MiB. It has at least 512 events, and about 30,000 after a burst with short keys.
	eventRecords       = 512
	eventBatchBytesMax = 2 << 10

	eventCounter = "id/events"
	eventPrefix  = string(rune(shard.SystemKeyspace)) + "events/"
	eventsFormat = 1
)

func eventsKey(record uint64) []byte {
	return binary.BigEndian.AppendUint16([]byte(eventPrefix), uint16(record))
}

// eventBatch is a record of the ring.
type eventBatch struct {
	number uint64
	events []shardevent.Event
}

func encodeEventBatch(batch eventBatch) []byte {
	b := codec.AppendUvarints([]byte{eventsFormat}, batch.number)
	for i := range batch.events {
		b = shardevent.Append(b, &batch.events[i])
	}
	return b
}

func decodeEventBatch(value []byte) (batch eventBatch, err error) {
	if value == nil {
		return eventBatch{}, nil
	}
	r := codec.NewReader(value)
	r.Format(eventsFormat)
	batch.number = r.Uvarint()
	batch.events, err = shardevent.Decode(r.Rest())
	return batch, cmp.Or(r.Done(), err)
}

// FirstEventBatch returns as many events as one call of StoreEvents may have.
func FirstEventBatch(events []shardevent.Event) []shardevent.Event {
	var encoded []byte
	for i := range events {
		if encoded = shardevent.Append(encoded, &events[i]); len(encoded) > eventBatchBytesMax {
			return events[:i]
		}
	}
	return events
}

// StoreEvents stores a batch of events with two writes. A caller that repeats it may store them twice.
func (c *Catalog) StoreEvents(events []shardevent.Event, done func(error)) {
	c.allocate(eventCounter, "a record for events", func(number uint64, err error) {
		if err != nil {
			done(err)
			return
		}
		changeRecord(c, "storing the events of shards", eventsKey(number%eventRecords), decodeEventBatch,
			func(old eventBatch) ([]byte, error) {
				if old.number >= number {
					return nil, nil
				}
				return encodeEventBatch(eventBatch{number, events}), nil
			}, func(_ eventBatch, err error) { done(err) })
	})
}

// StoredEvents are the events that the meta shard has.
type StoredEvents struct {
	Events    []shardevent.Event // in the order in which they were stored; some may be there twice
	Truncated bool               // older ones were replaced
}

// ListEvents lists the events of shards.
func (c *Catalog) ListEvents(done func(StoredEvents, error)) {
	span := shard.Span{Start: eventsKey(0), End: eventsKey(eventRecords)}
	decode := func(r shard.Row) (eventBatch, error) { return decodeEventBatch(r.Value) }
	list(c, "listing the events of shards", span, decode, func(batches []eventBatch, err error) {
		slices.SortFunc(batches, func(a, b eventBatch) int { return cmp.Compare(a.number, b.number) })
		var stored StoredEvents
		for _, batch := range batches {
			stored.Events, stored.Truncated = append(stored.Events, batch.events...), batch.number > eventRecords
		}
		done(stored, err)
	})
}
