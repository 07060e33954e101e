package driver

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/meta/pins"
	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
)

func TestEachChangeOfANodeOrAPinIsReportedOnce(t *testing.T) {
	tuning := Tuning{DeadAfter: 10 * time.Second}
	w, first := newTunedCluster(t, 4, 6, tuning)
	setState := func(id shard.NodeID, state shard.NodeState) func() {
		return func() { w.records.SetNodeState(id, state, unixNow, func(router.NodeRecord, error) {}) }
	}
	setPins := func(all ...*pins.Pin) func() {
		return func() {
			w.records.ChangePins(func(*pins.Set) (*pins.Set, error) { return pins.NewSet(all...) },
				func(*pins.Set, error) {})
		}
	}
	a := &pins.Pin{Prefix: "a/", Nodes: []shard.NodeID{1, 2, 3}}
	b := &pins.Pin{Prefix: "b/", Nodes: a.Nodes}
	setState(2, shard.Draining)()
	setPins(a)()
	w.env.Advance(time.Minute)
	first.Stop(1)

	var got []string
	cfg := w.driverConfig()
	cfg.Report = func(e catalog.ClusterEvent) {
		if e.Pin != nil {
			got = append(got, fmt.Sprint(e.Kind, " ", e.Pin.Prefix, e.Pin.Leader))
		} else {
			got = append(got, fmt.Sprintf("%s %d %v", e.Kind, e.Node, e.State))
		}
	}
	for _, step := range []struct {
		change func()
		want   []string
	}{
		{func() { withTuning(New(cfg), tuning).Start(2) }, nil}, // what it finds is no change
		{setState(2, shard.Serving), []string{"state 2 serving"}},
		{setPins(a, b), []string{"pinned b/0"}},
		{setPins(&pins.Pin{Prefix: "b/", Nodes: a.Nodes, Leader: 3}), []string{"unpinned a/0", "pinned b/3"}},
		{func() { w.kill(4) }, []string{"dead 4 serving"}},
		{func() { w.nodes[4] = true }, nil},
		{func() { w.kill(4) }, []string{"dead 4 serving"}},
		{setState(4, shard.Decommissioning), []string{"state 4 decommissioning"}},
		{setState(4, shard.Removed), []string{"state 4 removed"}},
	} {
		got = nil
		step.change()
		if w.env.Advance(time.Minute); !slices.Equal(got, step.want) {
			t.Errorf("reported %q, want %q", got, step.want)
		}
	}
}

func TestSummaryCountsReplicasWithoutQuorum(t *testing.T) {
	w, d := newTunedCluster(t, 4, 40, Tuning{DeadAfter: time.Hour, Rebalance: true})
	w.env.Advance(time.Minute)
	w.kill(4)
	w.env.Advance(time.Minute)
	if n := d.Summary().Nodes[3]; n.Replicas == 0 || n.WithoutQuorum > 0 {
		t.Errorf("after one failure: %+v", n)
	}
	w.kill(3)
	w.env.Advance(10 * time.Second)
	var lost []shard.ID
	for _, s := range d.shards.sorted {
		down := slices.DeleteFunc(slices.Clone(s.Descriptor.Replicas), func(r shard.Replica) bool { return r.Node < 3 })
		if _, member := s.Descriptor.ReplicaOn(4); member && 2*len(down) >= len(s.Descriptor.Replicas) {
			lost = append(lost, s.Descriptor.ID)
		}
	}
	n := d.Summary().Nodes[3]
	if len(lost) <= shardsNamedMax || len(lost) == n.Replicas || n.WithoutQuorum != len(lost) ||
		!slices.Equal(n.ShardsWithoutQuorum, lost[:shardsNamedMax]) {
		t.Errorf("shards %v have lost quorum: %+v", lost, n)
	}
}
