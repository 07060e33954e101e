package history

import (
	"context"
	"slices"
	"testing"
	"time"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/shardevent"
)

// split returns the split that creates a shard now.
func (c *cluster) split(right shard.ID, start []byte) shardevent.Event {
	e := shardevent.OfBoundary(shardevent.Split, 2, &shard.Descriptor{ID: right, Span: shard.Span{Start: start}})
	e.Unix = 1e9 + uint64(c.now/time.Second)
	return e
}

func TestStoredAndUnstoredEventsShowOnce(t *testing.T) {
	c := newCluster(2)
	c.run(10*time.Second, steady)
	first := c.split(3, shard.UserKey([]byte("a")))
	c.run(10*time.Second, steady)
	second, replayed := c.split(4, shard.UserKey([]byte("b"))), c.split(3, first.Start)
	c.stored.Events, c.unstored[2] = []shardevent.Event{replayed, first, first}, []shardevent.Event{first, second}
	c.run(10*time.Second, steady)

	for prefix, want := range map[string][]float64{"": {1e9 + 10.5, 1e9 + 20.5}, "b": {1e9 + 20.5}} {
		r, err := c.HeatMap(t.Context(), &pb.HeatMapRequest{Seconds: 60, Prefix: []byte(prefix)})
		var drawn []float64
		for _, e := range r.GetEvents() {
			drawn = append(drawn, slices.Repeat([]float64{e.Unix}, int(e.Count))...)
		}
		if err != nil || !slices.Equal(drawn, want) || r.EventsOmitted {
			t.Errorf("the map of %q has splits at %f, want %f: %v", prefix, drawn, want, err)
		}
	}
	c.expectEvents(t, "0 joined 0>1 []/0 ", "0 joined 0>2 []/0 ", "10 split 0>0 [3]/1 ", "20 split 0>0 [4]/1 ")
}

func TestMapReachesBackToEventsAfterAllNodesRestart(t *testing.T) {
	for _, ago := range []time.Duration{0, 5*time.Minute + 58*time.Second, 17 * time.Minute, 58 * time.Minute} {
		c := newCluster(1)
		c.stored.Events = []shardevent.Event{c.split(3, shard.UserKey(nil))} // too old
		c.now += 2 * time.Hour
		c.stored.Events = append(c.stored.Events, c.split(4, shard.UserKey(nil)))
		c.now += ago
		c.start(1, true)
		c.run(10*time.Second, steady)
		r, err := c.HeatMap(t.Context(), &pb.HeatMapRequest{})
		if err != nil || len(r.Events) != 1 || r.Events[0].Event.RightShard != 4 {
			t.Errorf("after %v the map has %v: %v", ago, r.GetEvents(), err)
		}
	}
}

func TestShardsAndLeadersDisplaceNoEventOfANode(t *testing.T) {
	c := newCluster(1)
	for i := range clusterEventsMax + 10 {
		c.observe(togetherSeconds*time.Second, nil, 1, shard.NodeID(1+i%2))
		for range 50 {
			c.stored.Events = append(c.stored.Events, c.split(shard.ID(3+len(c.stored.Events)), shard.UserKey(nil)))
		}
	}
	r, err := c.History(t.Context(), &pb.HistoryRequest{Events: true})
	rows, splits := map[string]int{}, 0
	for _, e := range r.GetEvents() {
		if rows[e.Kind]++; e.Kind == "split" {
			splits += int(e.Count)
		}
	}
	if err != nil || rows["joined"] != 1 || rows["leaders"] != 200 || rows["split"] != 200 || splits != 10_000 {
		t.Errorf("the list has %v, with %d splits: %v", rows, splits, err)
	}
}

func TestMissingEventsAreNamed(t *testing.T) {
	for name, test := range map[string]struct {
		prepare func(*cluster)
		warning string
		omitted bool
	}{
		"none are missing":      {func(*cluster) {}, "", false},
		"not finalized":         {func(c *cluster) { c.unfinalized = true }, warningNotFinalized, false},
		"at version 15":         {func(c *cluster) { c.version15 = true }, warningOnlyShards, false},
		"no meta shard":         {func(c *cluster) { c.storeErr = context.DeadlineExceeded }, warningUnread, true},
		"replaced in the steps": {func(c *cluster) { c.stored.Truncated = true }, "", true},
		"replaced earlier": {func(c *cluster) {
			c.stored.Truncated = true
			c.run(2*time.Minute, steady)
		}, "", false},
	} {
		c := newCluster(1)
		c.run(time.Minute, steady)
		c.stored.Events = []shardevent.Event{c.split(3, shard.UserKey(nil))}
		test.prepare(c)
		r, _ := c.History(t.Context(), &pb.HistoryRequest{Events: true})
		m, _ := c.HeatMap(t.Context(), &pb.HeatMapRequest{Seconds: 60})
		if r.EventsWarning != test.warning || m.EventsOmitted != test.omitted || len(r.Events) == 0 {
			t.Errorf("%s: the warning is %q, omitted: %v, events: %v", name, r.EventsWarning, m.EventsOmitted, r.Events)
		}
	}
}
