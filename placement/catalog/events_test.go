package catalog

import (
	"errors"
	"testing"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/shardevent"
	"github.com/kiloraft/kiloraft/test/kit/goldentest"
)

func TestFormatOfEvents(t *testing.T) {
	batch := eventBatch{number: 513, events: []shardevent.Event{
		{Unix: 1e9, Kind: shardevent.Split, Shard: 2, Right: 3, Start: []byte("\x02m")},
		{Unix: 1e9 + 1, Kind: shardevent.Move, Shard: 3, ConfVersion: 7, Start: []byte("\x02m"), End: []byte{3},
			Source: 1, Target: 4},
		{Kind: shardevent.Merge}, {Kind: shardevent.AddReplica}, {Kind: shardevent.RemoveReplica},
	}}
	s := goldentest.NewSamples(t, "v15_shard_events", *update)
	s.Bytes("counter", counterKey(eventCounter))
	s.Bytes("key", eventsKey(batch.number%eventRecords))
	s.Bytes("batch", encodeEventBatch(batch))
	s.Check()
	decoded, err := decodeEventBatch(encodeEventBatch(batch))
	if err != nil || string(encodeEventBatch(decoded)) != string(encodeEventBatch(batch)) {
		t.Errorf("decoded as %v, %v", decoded, err)
	}
}

func TestNewEventsReplaceTheOldest(t *testing.T) {
	h := newFixture(t)
	for id := range shard.ID(eventRecords + 10) {
		h.wait(func(done func()) { h.StoreEvents([]shardevent.Event{{Shard: id}}, func(error) { done() }) })
		if id == eventRecords-1 {
			if stored, _ := await(h, h.ListEvents); stored.Truncated {
				t.Error("a ring that has just filled counts as truncated")
			}
		}
	}
	stored, err := await(h, h.ListEvents)
	if err != nil || !stored.Truncated || len(stored.Events) != eventRecords || h.kv.Len() != eventRecords+1 {
		t.Fatalf("%d events in %d records, truncated: %v: %v", len(stored.Events), h.kv.Len(), stored.Truncated, err)
	}
	for i, e := range stored.Events {
		if e.Shard != shard.ID(10+i) {
			t.Fatalf("event %d is of shard %d", i, e.Shard)
		}
	}
}

func FuzzDecodeEventBatch(f *testing.F) {
	f.Add(encodeEventBatch(eventBatch{number: 7, events: []shardevent.Event{{Kind: shardevent.Split, Shard: 2}}}))
	f.Add([]byte{eventsFormat})
	f.Fuzz(func(t *testing.T, value []byte) {
		if _, err := decodeEventBatch(value); err != nil && !errors.Is(err, shard.ErrMalformed) {
			t.Fatal(err)
		}
	})
}
