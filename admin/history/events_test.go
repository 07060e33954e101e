package history

import (
	"fmt"
	"slices"
	"testing"
	"time"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/meta/pins"
	"github.com/kiloraft/kiloraft/shard"
)

// observe lets time pass, and shows the running nodes their peers and the leaders of the shards from 1 on.
func (c *cluster) observe(d time.Duration, incarnations map[shard.NodeID]uint64, leaders ...shard.NodeID) {
	c.run(d, steady)
	for address := range c.nodes {
		nodes := map[shard.NodeID]NodeState{}
		for id, incarnation := range incarnations {
			nodes[id] = NodeState{incarnation, c.nodes[fmt.Sprint(uint64(id))] != nil}
		}
		c.services[address].cfg.Journal.Observe(nodes, func(yield func(shard.ID, shard.NodeID) bool) {
			for i := 0; i < len(leaders) && yield(shard.ID(i+1), leaders[i]); i++ {
			}
		})
	}
}

func (c *cluster) expectEvents(t *testing.T, want ...string) {
	t.Helper()
	r, err := c.History(t.Context(), &pb.HistoryRequest{Events: true})
	var got []string
	for _, e := range r.GetEvents() {
		got = append(got, fmt.Sprintf("%.0f %s %d>%d %v/%d %s%s", e.Unix-1e9, e.Kind, e.SourceNode, e.Node, e.Shards,
			e.Count, e.Name, e.Value))
	}
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("got %q\nwant %q: %v", got, want, err)
	}
}

func TestEachEventShowsOnce(t *testing.T) {
	c := newCluster(3)
	nodes := map[shard.NodeID]uint64{1: 1, 2: 1, 3: 1}
	c.observe(Interval, nodes, 3, 3, 3, 1)
	c.observe(58*time.Second, nodes, 3, 3, 3, 1)
	c.services["1"].cfg.Journal.SettingChanged("a", "=1")
	c.kill(3)
	c.observe(Interval, nodes, 0, 0, 0, 1)
	c.observe(Interval, nodes, 2, 2, 0, 1)
	c.observe(Interval, nodes, 2, 2, 2, 1)
	c.services["2"].cfg.Journal.SettingChanged("a", "=1") // late
	c.start(3, true)
	nodes[3] = 2
	c.observe(Interval, nodes, 2, 2, 2, 1)
	c.kill(3) // the others remember its start
	delete(nodes, 3)
	c.observe(Interval, nodes, 2, 2, 2, 1)
	c.expectEvents(t, "0 joined 0>1 []/0 ", "0 joined 0>2 []/0 ", "60 setting 0>0 []/0 a=1", "62 silent 0>3 []/0 ",
		"64 leaders 3>2 [1]/1 ", "64 leaders 3>2 [2 3]/2 ", "68 restarted 0>3 []/0 2", "68 heard 0>3 []/0 ",
		"70 removed 0>3 []/0 ")
}

func TestLeadersDisplaceNoOtherEvent(t *testing.T) {
	c := newCluster(1)
	for _, leader := range []shard.NodeID{1, 2} {
		c.observe(Interval, nil, slices.Repeat([]shard.NodeID{leader}, 10_000)...)
	}
	c.expectEvents(t, "0 joined 0>1 []/0 ", "4 leaders 1>2 [5905 5906 5907 5908 5909]/4096 ")
}

func TestStoredEventsOfNodesAndPinsShowOnce(t *testing.T) {
	c := newCluster(2)
	c.run(time.Minute, steady)
	c.start(2, true) // its journal loses that it has joined
	c.run(time.Minute, steady)
	pin := func(leader shard.NodeID) *pins.Pin {
		return &pins.Pin{Prefix: "a/", Nodes: []shard.NodeID{1, 2}, Leader: leader}
	}
	c.ofCluster.Events = []catalog.ClusterEvent{
		{Unix: 1e9 + 2, Kind: catalog.EventStarted, Node: 1, Incarnation: 1},
		{Unix: 1e9 + 2, Kind: catalog.EventStarted, Node: 2, Incarnation: 1},
		{Unix: 1e9 + 10, Kind: catalog.EventPinned, Pin: pin(1)},
		{Unix: 1e9 + 10, Kind: catalog.EventPinned, Pin: pin(1)}, // stored twice
		{Unix: 1e9 + 12, Kind: catalog.EventPinned, Pin: pin(2)},
		{Unix: 1e9 + 20, Kind: catalog.EventState, Node: 2, State: shard.Draining},
		{Unix: 1e9 + 30, Kind: catalog.EventDead, Node: 3},
		{Unix: 1e9 + 50, Kind: catalog.EventDead, Node: 3},
		{Unix: 1e9 + 62, Kind: catalog.EventStarted, Node: 2, Incarnation: 2},
		{Unix: 1e9 + 70, Kind: catalog.EventState, Node: 3, State: shard.Removed},
	}
	c.expectEvents(t, "0 joined 0>1 []/0 ", "2 joined 0>2 []/0 ", "10 pinned 0>0 []/0 ", "12 pinned 0>0 []/0 ",
		"20 draining 0>2 []/0 ", "30 dead 0>3 []/0 ", "50 dead 0>3 []/0 ", "60 restarted 0>2 []/0 2",
		"70 removed 0>3 []/0 ")
}
