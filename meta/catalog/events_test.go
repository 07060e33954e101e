package catalog

import (
	"errors"
	"math"
	"reflect"
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/meta/pins"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/shardevent"
	"github.com/kiloraft/kiloraft/test/kit/goldentest"
)

func TestFormatOfEvents(t *testing.T) {
	batch := eventBatch[shardevent.Event]{number: 513, events: []shardevent.Event{
		{Unix: 1e9, Kind: shardevent.Split, Shard: 2, Right: 3, Start: []byte("\x02m")},
		{Unix: 1e9 + 1, Kind: shardevent.Move, Shard: 3, ConfVersion: 7, Start: []byte("\x02m"), End: []byte{3},
			Source: 1, Target: 4},
		{Kind: shardevent.Merge}, {Kind: shardevent.AddReplica}, {Kind: shardevent.RemoveReplica},
	}}
	s := goldentest.NewSamples(t, "v15_shard_events", *update)
	s.Bytes("counter", counterKey(ShardEvents.counter()))
	s.Bytes("key", ShardEvents.key(batch.number%eventRecords))
	s.Bytes("batch", ShardEvents.encodeBatch(batch))
	s.Check()
	decoded, err := ShardEvents.decodeBatch(ShardEvents.encodeBatch(batch))
	if err != nil || string(ShardEvents.encodeBatch(decoded)) != string(ShardEvents.encodeBatch(batch)) {
		t.Errorf("decoded as %v, %v", decoded, err)
	}
}

func TestNewEventsReplaceTheOldest(t *testing.T) {
	h := newFixture(t)
	for id := range shard.ID(eventRecords + 10) {
		h.wait(func(done func()) {
			ShardEvents.Store(h.Catalog, []shardevent.Event{{Shard: id}}, func(error) { done() })
		})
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
	f.Add(ShardEvents.encodeBatch(eventBatch[shardevent.Event]{7, []shardevent.Event{{Kind: shardevent.Split}}}))
	f.Add([]byte{eventsFormat})
	f.Fuzz(func(t *testing.T, value []byte) {
		if _, err := ShardEvents.decodeBatch(value); err != nil && !errors.Is(err, shard.ErrMalformed) {
			t.Fatal(err)
		}
	})
}

var sampleClusterEvents = eventBatch[ClusterEvent]{number: 514, events: []ClusterEvent{
	{Unix: 1e9, Kind: EventStarted, Node: 6, Incarnation: 2},
	{Kind: EventState, Node: 3, State: shard.Draining},
	{Kind: EventDead, Node: 4},
	{Kind: EventPinned, Pin: &pins.Pin{Prefix: "eu/", Locality: "region=eu", AcceptLowerTolerance: true}},
	{Kind: EventUnpinned, Pin: &pins.Pin{Prefix: "a/", Nodes: []shard.NodeID{1, 2, 3}, Leader: 2}},
}}

func TestFormatOfClusterEvents(t *testing.T) {
	encoded := ClusterEvents.encodeBatch(sampleClusterEvents)
	s := goldentest.NewSamples(t, "v16_cluster_events", *update)
	s.Bytes("counter", counterKey(ClusterEvents.counter()))
	s.Bytes("key", ClusterEvents.key(sampleClusterEvents.number%eventRecords))
	s.Bytes("batch", encoded)
	s.Check()
	if decoded, err := ClusterEvents.decodeBatch(encoded); err != nil || !reflect.DeepEqual(decoded, sampleClusterEvents) {
		t.Errorf("decoded as %v, %v", decoded, err)
	}
}

// An event that fits into no batch would make its writer drop all that wait.
func TestTheLargestPinFitsIntoABatch(t *testing.T) {
	long := shard.Locality("a=" + strings.Repeat("b", 510))
	byLocality := pins.Pin{Prefix: strings.Repeat("k", pins.PrefixBytesMax), Locality: long, LeaderLocality: long}
	byNodes := pins.Pin{Prefix: byLocality.Prefix, LeaderLocality: long}
	for i := range shard.NodeID(pins.NodesMax) {
		byNodes.Nodes = append(byNodes.Nodes, math.MaxUint32-pins.NodesMax+i)
	}
	for _, pin := range []*pins.Pin{&byLocality, &byNodes} {
		events := []ClusterEvent{{Unix: math.MaxUint64, Kind: EventUnpinned, Pin: pin}}
		if err := pin.Check(); err != nil || len(ClusterEvents.FirstBatch(events)) != 1 {
			t.Errorf("%d bytes: %v", len(appendClusterEvent(nil, &events[0])), err)
		}
	}
}

func FuzzDecodeClusterEvents(f *testing.F) {
	for i := range sampleClusterEvents.events {
		f.Add(appendClusterEvent(nil, &sampleClusterEvents.events[i]))
	}
	f.Fuzz(func(t *testing.T, value []byte) {
		if _, err := decodeClusterEvents(value); err != nil && !errors.Is(err, shard.ErrMalformed) {
			t.Fatal(err)
		}
	})
}
